import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client, Instance } from "../src/index.ts";
import { aborted, open, openProxied, take, unique, until } from "./support.ts";

const ids = (instances: Instance[]) => instances.map(({ instance }) => instance);

async function sessionOf(client: Client, service: string): Promise<string | undefined> {
  return (await client.connection.call("services.discover", { service, statuses: ["*"] })).instances[0]?.session;
}

test("a watch follows the instances that take traffic", async (t) => {
  const [{ services }, service] = [await open(t), unique()];
  const watch = await services.watch(service, { tags: ["blue"] });
  await services.register(service, { instance: "other" });
  const registration = await services.register(service, { instance: "a", address: "127.0.0.1", port: 80, tags: ["blue"] });
  assert.deepEqual(ids(await services.discover(service, { tags: ["blue"] })), ["a"]);
  await registration.setStatus("draining", "deploy");
  assert.deepEqual(ids(await services.discover(service)), ["other"]);
  assert.equal((await services.discover(service, { statuses: "all" }))[0]?.statusReason, "deploy");
  await registration.setStatus("passing");
  await registration.deregister();
  const updates = (await take(watch, 5)).map((update) => [update.instances, update.changed, update.removed].map(ids));
  const [added, removed] = [[["a"], ["a"], []], [[], [], ["a"]]];
  assert.deepEqual(updates, [[[], [], []], added, removed, added, removed]);
});

test("a watch whose history was compacted reports the difference", async (t) => {
  const [direct, { client, proxy }, service] = [await open(t), await openProxied(t), unique()];
  const [gone] = await Promise.all(["a", "b"].map((instance) => direct.services.register(service, { instance })));
  const watch = await client.services.watch(service);
  await take(watch, 1);
  proxy.cut("down");
  await gone!.deregister();
  await direct.services.register(service, { instance: "c" });
  await direct.connection.call("kv.compact", { revision: (await direct.kv.put(service, "")).revision });
  proxy.cut();
  const [update] = await take(watch, 1);
  assert.deepEqual([update!.instances, update!.changed, update!.removed].map(ids), [["b", "c"], ["c"], ["a"]]);
});

test("a registration comes back with its status after its session was ended", async (t) => {
  const [client, service] = [await open(t), unique()];
  const registration = await client.services.register(service);
  await registration.setStatus("warning", "slow");
  const session = (await sessionOf(client, service))!;
  await client.connection.call("sessions.close", { session });
  await until(async () => ![session, undefined].includes(await sessionOf(client, service)));
  const [instance] = await client.services.discover(service);
  assert.partialDeepStrictEqual(instance, { instance: registration.instance, status: "warning", statusReason: "slow" });
});

test("after an outage a registration comes back, unless another process has its id", async (t) => {
  const [direct, { client, proxy }, service] = [await open(t), await openProxied(t), unique()];
  const kept = await client.services.register(service, { instance: "kept", ttlMs: 1000 });
  const replaced = await client.services.register(service, { instance: "replaced", ttlMs: 1000 });
  proxy.cut("down");
  await direct.services.register(service, { instance: "replaced", address: "127.0.0.1", port: 2 });
  await until(() => !kept.registered);
  proxy.cut();
  await Promise.all([until(() => kept.registered), aborted(replaced.signal)]);
  const instances = (await direct.services.discover(service)).map(({ instance, port }) => [instance, port]);
  assert.deepEqual(instances, [["kept", 0], ["replaced", 2]]);
});

test("a registration that an operator removes stays removed", async (t) => {
  const [client, service] = [await open(t), unique()];
  const { instance, signal } = await client.services.register(service);
  await client.connection.call("services.deregister", { service, instance });
  await aborted(signal);
  assert.equal(signal.reason.code, "not_found");
});

test("tags and metadata may be proxies, as in reactive frameworks", async (t) => {
  const [{ services }, name] = [await open(t), unique()];
  await services.register(name, { tags: new Proxy(["a"], {}), metadata: new Proxy({ b: "c" }, {}) });
  const [instance] = await services.discover(name);
  assert.deepEqual([instance?.tags, instance?.metadata], [["a"], { b: "c" }]);
});

test("a session is not retired while an instance is being registered with it", async (t) => {
  const [client, name, count] = [await open(t), unique(), 30];
  const call = client.connection.call.bind(client.connection) as (op: string, ...rest: unknown[]) => Promise<unknown>;
  const held: (() => void)[] = [];
  let sent = 0;
  t.mock.method(client.connection, "call", async (op: string, ...rest: unknown[]) => {
    const answer = await call(op, ...rest);
    if (op === "services.register" && ++sent <= count) await new Promise<void>((resolve) => held.push(resolve));
    return answer;
  });
  const started = Array.from({ length: count }, (_, n) => client.services.register(name, { ttlMs: 60_000 + n }));
  await until(() => held.length === count);
  await client.locks.request(name, () => {});
  for (const resolve of held) resolve();
  await Promise.all(started);
  assert.equal(sent, count);
});
