/** Arguments that only plain JavaScript can pass, and other spellings of valid ones. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { open, take, unique, url } from "./support.ts";

test("every method refuses an unknown option", async (t) => {
  const name = unique();
  const options: any = { timeout: 200, omitted: undefined };
  const { services, locks, elections, topics, kv, sessions } = await open(t, { omitted: undefined } as never);
  const calls = {
    connect: () => open(t, options),
    "services.register": () => services.register(name, options),
    "services.discover": () => services.discover(name, options),
    "services.watch": () => services.watch(name, options),
    "locks.request": () => locks.request(name, options, () => {}),
    "locks.query": () => locks.query(name, options),
    "elections.campaign": () => elections.campaign(name, options, () => {}),
    "elections.run": () => elections.run(name, options, () => {}),
    "elections.leader": () => elections.leader(name, options),
    "elections.observe": () => elections.observe(name, options),
    proclaim: () => elections.campaign(name, (leadership) => leadership.proclaim("", options)),
    "topics.publish": () => topics.publish(name, "", options),
    "topics.subscribe": () => topics.subscribe(name, options),
    "kv.get": () => kv.get(name, options),
    "kv.list": () => kv.list(name, options),
    "kv.put": () => kv.put(name, "", options),
    "kv.delete": () => kv.delete(name, options),
    "kv.watch": () => kv.watch(name, options),
    "sessions.open": () => sessions.open(options),
  };
  for (const [method, call] of Object.entries(calls)) {
    await assert.rejects(call, { code: "invalid_request", details: { field: "timeout" } }, method);
  }
});

test("a condition without a value writes nothing", async (t) => {
  const [{ kv }, key] = [await open(t), unique()];
  await kv.put(key, "kept");
  for (const ifRevision of [undefined, null, NaN] as never[]) {
    const refusal = { code: "invalid_request", details: { field: "ifRevision" } };
    await assert.rejects(kv.put(key, "new", { ifRevision }), refusal);
    await assert.rejects(kv.delete(key, { ifRevision }), refusal);
  }
  assert.equal((await kv.get(key))?.value, "kept");
});

test("data that is not UTF-8 can be read only as bytes", async (t) => {
  const [{ kv, topics, elections }, name, bytes] = [await open(t), unique(), Uint8Array.of(0xff, 0xfe, 0x41)];
  await Promise.all([kv.put(name, bytes), topics.publish(name, bytes)]);
  const entry = (await kv.get(name))!;
  const [message] = await take(await topics.subscribe(name, { start: "earliest" }), 1);
  const leader = (await elections.campaign(name, { value: bytes }, () => elections.leader(name)))!;
  assert.deepEqual([entry.bytes, message!.bytes, leader.bytes], [bytes, bytes, bytes]);
  for (const read of [() => entry.value, () => message!.payload, () => leader.value, () => JSON.stringify(entry)]) {
    assert.throws(read, TypeError);
  }
});

test("an address that nobody can call is refused", async (t) => {
  const [{ services }, name] = [await open(t), unique()];
  const refusal = { code: "invalid_request", details: { field: "address" } };
  for (const address of [undefined, "0.0.0.0", "::", "[::]", "host:80", "http://host"]) {
    await assert.rejects(services.register(name, { address, port: 80 }), refusal);
  }
  await assert.rejects(services.register(name, { address: "http://0.0.0.0:80" }), refusal);
  for (const address of ["host", "10.0.0.0", "::1"]) await services.register(name, { address, port: 80 });
  for (const address of [undefined, "host:80", "/run/app.sock"]) await services.register(name, { address });
});

test("an endpoint may be a URL object, or the URL of the WebSocket", async (t) => {
  for (const endpoints of [`${url.replace("http", "ws")}/v1/ws`, new URL(url), [new URL("/v1/ws/", url)], `${url}, `]) {
    assert.deepEqual((await open(t, { endpoints })).connection.endpoints, [url]);
  }
  for (const endpoints of [2379, [undefined], {}, ",", undefined] as never[]) {
    await assert.rejects(open(t, { endpoints }), { code: "invalid_request", details: { field: "endpoints" } });
  }
});

test("the error for a bigint names its field", async (t) => {
  const [{ kv, topics, connection }, name, big] = [await open(t), unique(), 1n as never];
  const calls = {
    revision: () => kv.get(name, { revision: big }),
    ifRevision: () => kv.put(name, "", { ifRevision: big }),
    startRevision: () => kv.watch(name, { startRevision: big }),
    [name]: () => topics.subscribe(name, { after: { [name]: big } }),
    limit: () => connection.call("kv.range", { key: name, limit: big }),
  };
  for (const [field, call] of Object.entries(calls)) await assert.rejects(call, { code: "invalid_request", details: { field } });
});

/** Like the objects of the package `config`, this has a `get` method but is not iterable. */
class Settings {
  constructor(entries: [string, string][]) {
    Object.assign(this, Object.fromEntries(entries));
  }

  get(name: string): unknown {
    return Reflect.get(this, name);
  }
}

test("an object with a get method is sent as it is", async (t) => {
  const [{ services }, name] = [await open(t), unique()];
  const metadata = new Settings([["region", "eu"]]) as never;
  await services.register(name, { metadata });
  const instances = await services.discover(name, { metadata });
  assert.deepEqual(instances.map((instance) => instance.metadata), [{ region: "eu" }]);
});

for (const kind of [Map, Headers] as any[]) {
  test(`the entries of a ${kind.name} object are not dropped`, async (t) => {
    const [{ topics, services, sessions, connection }, name] = [await open(t), unique()];
    const plain = { get: "eu" };
    const entries = new kind(Object.entries(plain));
    for (const headers of [plain, undefined, entries]) await topics.publish(name, "", { headers });
    const [message] = await take(await topics.subscribe(name, { headers: entries, after: new Map([[name, 1]]) as never }), 1);
    assert.deepEqual([message!.sequence, message!.headers], [3, plain]);

    for (const metadata of [undefined, entries]) await services.register(name, { metadata });
    const [update] = await take(await services.watch(name, { metadata: entries }), 1);
    for (const instances of [update!.instances, await services.discover(name, { metadata: entries })]) {
      assert.deepEqual(instances.map(({ metadata }) => metadata), [plain]);
    }
    const { id } = await sessions.open({ metadata: entries });
    assert.deepEqual((await connection.call("sessions.get", { session: id })).metadata, plain);
  });
}

test("COORDINATOR_NAMESPACE selects the namespace, unless the program does", async (t) => {
  const [name, namespace] = [unique(), unique()];
  process.env.COORDINATOR_NAMESPACE = namespace;
  try {
    await (await open(t)).services.register(name, { address: "127.0.0.1", port: 1 });
    assert.equal((await (await open(t, { namespace })).services.discover(name)).length, 1);
    assert.equal((await (await open(t, { namespace: "default" })).services.discover(name)).length, 0);
  } finally {
    delete process.env.COORDINATOR_NAMESPACE;
  }
});

test("options after the callback are refused", async (t) => {
  const [{ locks, elections }, name] = [await open(t), unique()];
  const refusal = { code: "invalid_request", details: { field: "options" } };
  for (const method of [locks.request, elections.campaign, elections.run] as any[]) {
    await assert.rejects(method(name, assert.fail, { ttlMs: 5000 }), refusal);
    await assert.rejects(method(name, {}, assert.fail, { ttlMs: 5000 }), refusal);
    assert.equal(await method(name, () => 1, undefined), 1);
  }
});
