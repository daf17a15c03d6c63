import assert from "node:assert/strict";
import { test } from "node:test";
import { open, openProxied, take, unique, until } from "./support.ts";

test("text and bytes are written, read and deleted", async (t) => {
  const { kv } = await open(t);
  const key = unique();
  assert.equal(await kv.get(key), undefined);
  const { revision } = await kv.put(key, "grüß");
  const entry = await kv.get(key);
  assert.deepEqual([entry?.value, entry?.modRevision, entry?.session], ["grüß", revision, undefined]);
  const bytes = Uint8Array.from({ length: 20_000 }, (_, index) => index);
  await kv.put(key, bytes);
  assert.deepEqual((await kv.get(key))?.bytes, bytes);
  assert.equal((await kv.get(key, { revision }))?.value, "grüß");
  assert.equal((await kv.delete(key)).deleted, 1);
});

test("a conditional write needs the key's revision", async (t) => {
  const { kv } = await open(t);
  const key = unique();
  const { revision } = await kv.put(key, "a", { ifRevision: 0 });
  await assert.rejects(kv.put(key, "b", { ifRevision: 0 }), { code: "conflict", notApplied: true });
  await assert.rejects(kv.delete(key, { ifRevision: revision + 1 }), { code: "conflict" });
  assert.equal((await kv.delete(key, { ifRevision: revision })).deleted, 1);
});

test("more writes than the window are applied in order, and listed across pages", async (t) => {
  const { kv } = await open(t);
  const prefix = `${unique()}é`;
  const keys = Array.from({ length: 1100 }, (_, index) => prefix + String(index).padStart(4, "0"));
  const revisions = (await Promise.all(keys.map((key) => kv.put(key, "")))).map(({ revision }) => revision);
  assert.deepEqual(revisions, revisions.toSorted((a, b) => a - b));
  await kv.put(prefix.replace("é", "ê"), "outside");
  assert.deepEqual((await kv.list(prefix)).entries.map(({ key }) => key), keys);
  await assert.rejects(kv.delete("", { prefix: true }), { code: "invalid_request" });
  assert.equal((await kv.delete(prefix, { prefix: true })).deleted, keys.length);
});

test("bad input fails only its own call", async (t) => {
  const { kv, connection } = await open(t);
  const { hello } = connection;
  await assert.rejects(kv.put("", "x"), { code: "invalid_request" });
  await assert.rejects(kv.put("k", 5 as never), { code: "invalid_request", details: { field: "value" } });
  await assert.rejects(kv.put("k", "x".repeat(hello!.max_request_bytes)), { code: "request_too_large" });
  await assert.rejects(kv.put("k", "x", { guard: {} as never }), { code: "invalid_request" });
  const settled = await Promise.allSettled([kv.put(unique(), "half a pair: \ud83d"), kv.put(unique(), "x")]);
  assert.deepEqual(settled.map((result) => result.reason?.code), ["invalid_request", undefined]);
  assert.equal(connection.hello, hello);
});

test("a key ends with its session", async (t) => {
  const { kv, sessions } = await open(t);
  const [key, session] = [unique(), await sessions.open()];
  await kv.put(key, "x", { session });
  assert.equal((await kv.get(key))?.session, session.id);
  await session.close();
  assert.equal(session.signal.reason.code, "session_lost");
  assert.equal(await kv.get(key), undefined);
});

test("a write whose answer was lost is applied once", async (t) => {
  const [direct, { client, proxy }, key] = [await open(t), await openProxied(t), unique()];
  proxy.mode = "deaf";
  const written = client.kv.put(key, "x");
  await until(() => direct.kv.get(key));
  proxy.cut();
  const { revision } = await written;
  const entry = await direct.kv.get(key);
  assert.deepEqual([entry?.version, entry?.modRevision], [1, revision]);
});

test("the outcome is unknown only for a change that was sent", async (t) => {
  const [direct, { client, proxy }, key] = [await open(t), await openProxied(t), unique()];
  proxy.mode = "deaf";
  await assert.rejects(client.kv.put(key, "sent", { timeoutMs: 50 }), { code: "outcome_unknown", notApplied: false });
  proxy.cut("down");
  await until(() => client.connection.state === "connecting");
  await assert.rejects(client.kv.put(key, "unsent", { timeoutMs: 50 }), { code: "connect_failed", notApplied: true });
  proxy.cut();
  await client.kv.put(unique(), "");
  assert.equal((await direct.kv.get(key))?.value, "sent");
});

test("a watch resumes without a gap, also before its first event", async (t) => {
  const [direct, { client, proxy }, prefix] = [await open(t), await openProxied(t), unique()];
  const watch = await client.kv.watch(prefix, { prefix: true, bufferSize: 2 });
  for (const round of "ab") {
    proxy.cut("down");
    const keys = [..."12345"].map((digit) => prefix + round + digit);
    await Promise.all(keys.map((key) => direct.kv.put(key, round)));
    await direct.kv.delete(prefix, { prefix: true });
    proxy.cut();
    const events = (await take(watch, 10)).map(({ type, key }) => `${type} ${key}`);
    assert.deepEqual(events, [...keys.map((key) => `put ${key}`), ...keys.map((key) => `delete ${key}`)]);
  }
});

test("a watch whose history was compacted ends with an error, after what it has received", async (t) => {
  const [direct, { client, proxy }, key] = [await open(t), await openProxied(t), unique()];
  const watch = await client.kv.watch(key);
  await client.kv.put(key, "seen");
  await client.kv.get(key);
  proxy.cut("down");
  await direct.kv.put(key, "missed");
  await direct.connection.call("kv.compact", { revision: (await direct.kv.put(key, "last")).revision });
  proxy.cut();
  assert.equal((await watch.next()).value.value, "seen");
  await assert.rejects(watch.next(), { code: "compacted" });
});

test("a stream ends by close, by its signal and with the client", async (t) => {
  const client = await open(t);
  const controller = new AbortController();
  const closed = await client.kv.watch(unique());
  const signalled = await client.kv.watch(unique(), { signal: controller.signal });
  const left = await client.kv.watch(unique());
  const reads = [closed.next(), signalled.next(), left.next()];
  closed.close();
  controller.abort();
  await assert.rejects(reads[1]!, { name: "AbortError" });
  await client.close();
  assert.deepEqual([(await reads[0])?.done, (await reads[2])?.done], [true, true]);
  await assert.rejects(client.kv.get("k"), { code: "client_closed" });
  await assert.rejects(client.kv.watch("k"), { code: "client_closed" });
});

test("a value may fill a request, however long it is as JSON", async (t) => {
  const [{ kv, connection }, key] = [await open(t), unique()];
  const { hello } = connection;
  const size = hello!.max_request_bytes - 1024;
  await kv.put(key, new Uint8Array(size).fill(200));
  assert.equal((await kv.get(key))?.bytes.length, size);
  const escaped = "\x01".repeat(size);
  await kv.put(key, escaped);
  assert.ok((await kv.get(key))?.value === escaped);
  await assert.rejects(kv.put(key, new Uint8Array(2 * size)), { code: "request_too_large" });
  assert.equal(connection.hello, hello);
});

test("the id of a session is refused in place of the session", async (t) => {
  const { kv, sessions } = await open(t);
  const session = (await sessions.open()).id as never;
  await assert.rejects(kv.put(unique(), "x", { session }), { code: "invalid_request", details: { field: "session" } });
});
