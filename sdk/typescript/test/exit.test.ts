import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";
import { connect } from "../src/index.ts";
import { Proxy, unique } from "./support.ts";

const PROGRAM = `
  import { once } from "node:events";
  import { connect } from ${JSON.stringify(import.meta.resolve("../src/index.ts"))};
  const [endpoints, name] = process.argv.slice(1);
  const client = await connect({ endpoints, discoverMembers: false });
  await client.services.register(name);
  await client.topics.subscribe(name);
  await client.locks.request(name, async () => {
    console.log("ready");
    await once(process.stdin.resume(), "end");
    await client.close();
  }).catch(() => {});
`;

for (const mode of ["open", "hanging"] as const) {
  test(`a process exits by itself after close, with a connection that is ${mode}`, async (t) => {
    const proxy = await Proxy.start(t);
    const child = spawn(process.execPath, ["--input-type=module", "-e", PROGRAM, proxy.url, unique()], {
      stdio: ["pipe", "pipe", "inherit"],
    });
    t.after(() => child.kill());
    await once(child.stdout, "data");
    proxy.mode = mode;
    child.stdin.end();
    assert.deepEqual(await once(child, "exit"), [0, null]);
  });
}

test("connecting fails with an error that names the endpoints", async (t) => {
  const proxy = await Proxy.start(t);
  proxy.mode = "down";
  const failure = { code: "connect_failed", message: new RegExp(proxy.url) };
  await assert.rejects(connect({ endpoints: proxy.url, connectTimeoutMs: 50 }), failure);
  await assert.rejects(connect({ endpoints: [] }), { code: "invalid_request" });
});
