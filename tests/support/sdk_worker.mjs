// A client of the TypeScript SDK that is driven by lines; sdk_worker.py describes the protocol.

import { once } from "node:events";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

import { connect, CoordinatorError } from "coordinator-sdk";

const WORK_MS = 30;

const say = (...values) => console.log(JSON.stringify(values));
const login = { user: process.env.COORDINATOR_USER, password: process.env.COORDINATOR_PASSWORD };
const client = await connect({ endpoints: process.argv.slice(2), connectTimeoutMs: 60_000, ...login });
let held;
let isStopping = false;
let suffix = "";

const commands = {
  async put(key, value) {
    return (await client.kv.put(key, value)).revision;
  },

  async hold(name, ttlMs) {
    await client.locks.request(name, { ttlMs }, async (lock) => {
      held = lock;
      say("hold", "granted", lock.token);
      await once(lock.signal, "abort");
    });
  },

  async write(key, value) {
    return (await client.kv.put(key, value, { guard: held })).revision;
  },

  async watch(prefix, startRevision) {
    for await (const event of await client.kv.watch(prefix, { prefix: true, startRevision })) {
      say("watch", "event", event.value);
    }
  },

  async count(stem, ttlMs) {
    while (!isStopping) {
      const name = stem + suffix;
      try {
        await client.locks.request(name, { ttlMs }, async (lock) => {
          say("count", "granted", name, lock.token);
          const value = Number((await client.kv.get(name))?.value ?? 0) + 1;
          await sleep(WORK_MS);
          await client.kv.put(name, String(value), { guard: lock });
          say("count", "counted", name, value);
        });
      } catch (error) {
        if (!(error instanceof CoordinatorError)) throw error;
        say("count", "interrupted", name, error.code);
      }
    }
  },

  async switch(next) {
    suffix = next;
  },

  async stop() {
    isStopping = true;
  },
};

say("connect", "done");
for await (const line of createInterface({ input: process.stdin })) {
  const [name, ...values] = JSON.parse(line);
  commands[name](...values).then(
    (result) => say(name, "done", result),
    (error) => say(name, "failed", error.code ?? String(error)),
  );
}
process.exit();
