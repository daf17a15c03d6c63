/** Standbys at real members, of which it needs three. The client's clock is set forward to make them due. */

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { FIRST_MS, Standby } from "../src/connection/standby.ts";
import { hold, members, open, pause, Proxy, take, unique, until } from "./support.ts";

const ttlMs = 600_000;

/** Let the client's first standby become due. */
function age(t: TestContext): void {
  const [monotonic, wall] = [performance.now.bind(performance), Date.now];
  t.mock.method(performance, "now", () => monotonic() + FIRST_MS[1]);
  t.mock.method(Date, "now", () => wall() + FIRST_MS[1]);
}

test("a client moves through its standby, and keeps its streams, its lock and its place in a queue", async (t) => {
  const [first, second] = [await Proxy.start(t, members[0]!.url), await Proxy.start(t, members[1]!.url)];
  let random = 1;
  t.mock.method(Math, "random", () => (random *= 0.9)); // The second endpoint gets the better rank.
  second.mode = "down";
  const [client, other] = [await open(t, { endpoints: [first.url, second.url] }), await open(t)];
  second.mode = "open";
  const [held, awaited, order] = [unique(), unique(), [] as string[]];
  const [own, blocker] = [await hold(client, held, { ttlMs }), await hold(other, awaited, { ttlMs })];
  const waits = [];
  for (const [name, waiter] of Object.entries({ client, other })) {
    waits.push(waiter.locks.request(awaited, { ttlMs }, () => void order.push(name)));
    await until(async () => (await other.locks.query(awaited)).queue.length === waits.length);
  }
  const subscription = await client.topics.subscribe(held);
  const { member } = client.connection.hello!;

  age(t);
  const sent: string[] = [];
  while ([undefined, member].includes(client.connection.hello?.member)) {
    sent.push(unique());
    await other.topics.publish(held, sent.at(-1)!);
  }
  assert.deepEqual([client.connection.endpoint, second.accepted], [second.url, 1]);
  await client.topics.publish(held, "last", { guard: own.lock });
  assert.deepEqual((await take(subscription, sent.length + 1)).map(({ payload }) => payload), [...sent, "last"]);
  await Promise.all([blocker.release(), own.release(), ...waits]);
  assert.deepEqual(order, ["client", "other"]);
});

test("a client leaves a frozen member on the cluster's report", async (t) => {
  const tick = t.mock.method(Standby.prototype, "tick");
  const client = await open(t, { endpoints: [members[0]!.url, members[1]!.url], spread: "none" });
  age(t);
  await until(() => (tick.mock.calls.at(-1)?.this as Standby | undefined)?.endpoint);
  await client.connection.call("ping", {});
  // The client's clock stops before any of its own timeouts can pass, and runs slowly until then.
  const [monotonic, began] = [performance.now.bind(performance), performance.now()];
  t.mock.method(performance, "now", () => began + Math.min((monotonic() - began) / 4, 2900));
  const resume = pause(t, members.slice(0, 1));
  await until(() => client.connection.endpoint === members[1]!.url);
  resume();
});
