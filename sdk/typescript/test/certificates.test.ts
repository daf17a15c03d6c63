/** Needs a member that requires a client certificate. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { open, unique, until } from "./support.ts";

test("a client presents its certificate on every connection", async (t) => {
  const refused = await open(t, { connectTimeoutMs: 0 });
  await until(() => refused.connection.error);

  // The `Agent` of the undici inside Node, so that the tests need no package.
  const Agent = globalThis[Symbol.for("undici.globalDispatcher.1")].constructor;
  const [cert, key] = [process.env.TEST_CERT!, process.env.TEST_KEY!].map((path) => readFileSync(path));
  const dispatcher = new Agent({ connect: { cert, key } });
  const client = await open(t, { createWebSocket: (url, protocols) => new WebSocket(url, { protocols, dispatcher }) });
  await client.locks.request(unique(), async (lock) => {
    client.connection.reconnect();
    await client.kv.put(lock.name, "", { guard: lock });
  });
  assert.equal(refused.connection.state, "connecting");
});
