/** Needs three members, and kills one of them in the end. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { findLeader, hold, members, open, pause, Proxy, take, unique, until } from "./support.ts";

const urls = members.map(({ url }) => url);

test("a client leaves a member that hangs, and keeps its lock", async (t) => {
  const proxy = await Proxy.start(t);
  const [client, name] = [await open(t, { endpoints: proxy.url, discoverMembers: true }), unique()];
  const { lock, release } = await hold(client, name, { ttlMs: 4000 });
  proxy.mode = "hanging";
  await client.kv.put(name, "x", { guard: lock });
  assert.ok(urls.includes(client.connection.endpoint));
  await release();
});

test("without a leader, local reads are answered and changes wait", async (t) => {
  const key = unique();
  const before = await open(t);
  await before.kv.put(key, "old");
  const resume = pause(t, members.slice(1));
  await until(() => before.connection.header?.leaderless_ms);
  const during = await open(t);
  assert.equal((await during.kv.get(key, { serializable: true }))?.value, "old");
  await assert.rejects(during.kv.put(key, "never", { timeoutMs: 50 }), { code: "no_leader", notApplied: true });
  const writes = [before, during].map(({ kv }) => kv.put(key, "new"));
  resume();
  await Promise.all(writes);
  assert.equal((await during.kv.get(key))?.version, 3);
});

test("the death of the leader costs no lock, and no message is lost or repeated", async (t) => {
  const leader = await findLeader(t);
  const [client, name] = [await open(t, { endpoints: leader.url, discoverMembers: true }), unique()];
  const { lock, release } = await hold(client, name);
  const subscription = await client.topics.subscribe(name);
  const sent = Array.from({ length: 600 }, (_, index) => String(index));
  const published = sent.map((payload) => client.topics.publish(name, payload, { guard: lock }));
  await published[0];
  process.kill(leader.pid, "SIGKILL");
  const sequences = (await Promise.all(published)).map(({ sequence }) => sequence);
  const received = await take(subscription, sent.length);
  assert.deepEqual(sequences.map((sequence) => received[sequence - 1]?.payload), sent);
  await release();
});
