/** Runtimes that lack parts of Node, each imitated in a process of its own. */

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { login, unique, url } from "./support.ts";

/** Run `setUp`, then import the client, take a lock and emit a warning. */
function lockAfter(setUp: string) {
  const program = `
    const options = ${JSON.stringify({ endpoints: url, ...login })};
    const deny = () => { throw new Error("not allowed"); };
    ${setUp};
    const { connect } = await import(${JSON.stringify(import.meta.resolve("../src/index.ts"))});
    const client = await connect(options);
    await client.locks.request("${unique()}", () => console.log("held"));
    (await import(${JSON.stringify(import.meta.resolve("../src/platform.ts"))})).warn("a test warning");
    await client.close();
  `;
  return promisify(execFile)(process.execPath, ["--input-type=module", "-e", program]);
}

const RUNTIMES = {
  "the functions of process throw": "globalThis.process = { getBuiltinModule: deny, emitWarning: deny }",
  "system information is denied": "Object.assign(process.getBuiltinModule('node:os'), { uptime: deny, hostname: deny })",
  "only createWebSocket opens sockets":
    "const Own = WebSocket; delete globalThis.WebSocket; options.createWebSocket = (...all) => new Own(...all)",
};

for (const [title, setUp] of Object.entries(RUNTIMES)) {
  test(`the client works and warns where ${title}`, async () => {
    const { stdout, stderr } = await lockAfter(setUp);
    assert.equal(stdout, "held\n");
    assert.match(stderr, /a test warning/);
  });
}

test("without WebSocket, the error names the required version of Node", async () => {
  const { default: manifest } = await import("../package.json", { with: { type: "json" } });
  const stderr = new RegExp(`CoordinatorError: .*Node.js ${manifest.engines.node.slice(2)}`);
  await assert.rejects(lockAfter("delete globalThis.WebSocket"), { stderr });
});
