// Holds a lock as the manual says, and works until it must stop; see `holder.py`.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { appendFileSync, existsSync } from "node:fs";
import { basename } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { isMainThread, parentPort, Worker, workerData } from "node:worker_threads";
import { connect } from "coordinator-sdk";

const [url, folder, work, limit, ...child] = isMainThread ? process.argv.slice(2) : workerData;
const time = () => Number(process.hrtime.bigint()) / 1e9;
const record = (event = time()) => appendFileSync(`${folder}/first`, `${process.pid} ${event}\n`);
const isAsked = (ending) => existsSync(`${folder}/${ending}`);

function goesOn(lock) {
  if (isAsked("exception")) throw new Error("the work has failed");
  return lock.held && !(isAsked("return") || lock.signal.aborted || lock.handOverSignal.aborted);
}

// It starts before the lock is requested, because loading it would make its first step a slow one.
const thread = isMainThread && work === "pool" && new Worker(import.meta.filename, { workerData: [url, folder] });
if (thread) await once(thread, "message");

const works = {
  async inline(lock) {
    for (let began = time(); goesOn(lock); began = time()) {
      record(began);
      await sleep(20);
    }
  },
  async pool(lock) {
    while (goesOn(lock)) {
      thread.postMessage("step");
      await once(thread, "message");
    }
  },
  async child(lock) {
    const started = spawn(child[0], child.slice(1));
    try {
      while (goesOn(lock)) await sleep(20);
    } finally {
      started.kill();
      await once(started, "exit");
    }
  },
};

if (isMainThread) {
  const client = await connect({ endpoints: url, connectTimeoutMs: 60_000 });
  for (const signal of ["SIGTERM", "SIGINT"]) process.once(signal, () => client.close().then(() => process.exit()));
  setInterval(() => isAsked("close") && client.close(), 20);
  const options = limit ? { timeLimitMs: 1000 * Number(limit) } : {};
  const run = (lock) => works[work](lock).finally(() => record("ended"));
  await client.locks.request(basename(folder), options, run).catch(console.error);
} else {
  parentPort.on("message", async () => {
    for (let moments = 0; moments < 15; moments++) {
      record();
      await sleep(20);
    }
    parentPort.postMessage("done");
  });
  parentPort.postMessage("ready");
}
