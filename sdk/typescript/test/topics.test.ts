import assert from "node:assert/strict";
import { test } from "node:test";
import type { Gap, Message } from "../src/index.ts";
import { open, openProxied, take, unique } from "./support.ts";

const payloads = (messages: Message[]) => messages.map(({ payload }) => payload);

test("a subscription starts where it is told", async (t) => {
  const { topics } = await open(t);
  const topic = unique();
  for (const payload of "abc") await topics.publish(topic, payload, { headers: { is: payload }, id: payload });
  assert.equal((await topics.publish(topic, "a", { headers: { is: "a" }, id: "a" })).sequence, 1);
  const cases = [
    [{}, "d"],
    [{ start: "earliest" }, "a"],
    [{ start: "last" }, "c"],
    [{ start: { sequence: 2 } }, "b"],
    [{ start: new Date(1) }, "a"],
    [{ after: { [topic]: 2 } }, "c"],
    [{ start: "earliest", headers: { is: "b" } }, "b"],
  ] as const;
  const streams = await Promise.all(cases.map(([options]) => topics.subscribe(topic, options)));
  await topics.publish(topic, "d");
  const firsts = await Promise.all(streams.map((stream) => take(stream, 1)));
  assert.deepEqual(payloads(firsts.flat()), cases.map(([, first]) => first));
  await assert.rejects(topics.subscribe("a..b"), { code: "invalid_request" });
});

test("a subscription misses nothing across broken connections, new topics included", async (t) => {
  const [direct, { client, proxy }, root] = [await open(t), await openProxied(t), unique()];
  const subscription = await client.topics.subscribe(`${root}.>`, { bufferSize: 2 });
  for (const round of "xy") {
    proxy.cut("down");
    const sent = [..."12345"].map((digit) => round + digit);
    for (const [index, payload] of sent.entries()) {
      await direct.topics.publish(`${root}.${index % 2 ? round : "all"}`, payload);
    }
    proxy.cut();
    assert.deepEqual(payloads(await take(subscription, sent.length)), sent);
  }
});

test("a gap is an error, unless it is handled", async (t) => {
  const [direct, { client, proxy }, topic] = [await open(t), await openProxied(t), unique()];
  const gaps: Gap[] = [];
  await direct.connection.call("topics.create", { topic, retention: { max_messages: 2 } });
  const strict = await client.topics.subscribe(topic);
  const lenient = await client.topics.subscribe(topic, { onGap: (gap) => gaps.push(gap) });
  await direct.topics.publish(topic, "1");
  await Promise.all([take(strict, 1), take(lenient, 1)]);
  proxy.cut("down");
  for (const payload of "2345") await direct.topics.publish(topic, payload);
  proxy.cut();
  await assert.rejects(strict.next(), { code: "topic_truncated" });
  assert.deepEqual(payloads(await take(lenient, 2)), ["4", "5"]);
  assert.deepEqual(gaps, [{ topic, afterSequence: 1, firstSequence: 4 }]);
});

test("restarts from a checkpoint give the messages of an uninterrupted subscription", async (t) => {
  const [{ topics, connection }, other] = [await open(t), await open(t)];
  let seed = 1;
  const random = (below: number) => (seed = (seed * 48271) % 2147483647) % below;
  for (const start of ["latest", "earliest", "last", new Date(1), { sequence: 2 }] as const) {
    const [root, headers] = [unique(), { kind: "x" }];
    let count = 0;
    const draft = () => ({ topic: `${root}.${random(200)}`, payload: `${count++}`, headers: random(4) ? headers : {} });
    const publish = () => connection.call("topics.publish_many", { messages: Array.from({ length: 50 }, draft) });
    for (let round = 0; round < 5; round++) await publish();
    const steady = await topics.subscribe(`${root}.>`, { start, headers });
    let saved = JSON.stringify(steady.checkpoint);
    await publish();
    for (const payload of ["almost", "end"]) await topics.publish(`${root}.quiet`, payload, { headers });
    const wanted: string[] = [];
    while (wanted.at(-1) !== "end") wanted.push(...payloads(await take(steady, 1)));
    const got: string[] = [];
    while (got.at(-1) !== "end") {
      const run = await other.topics.subscribe(`${root}.>`, { headers, checkpoint: JSON.parse(saved) });
      for (let left = random(30); left && got.at(-1) !== "end"; left--) got.push(...payloads(await take(run, 1)));
      run.close();
      saved = JSON.stringify(run.checkpoint);
    }
    assert.deepEqual(got.toSorted(), wanted.toSorted());
    assert.ok(Object.keys(JSON.parse(saved).recent).length < 70);
  }
});

test("an unusable checkpoint is refused", async (t) => {
  const [{ topics }, topic] = [await open(t), unique()];
  const { checkpoint } = await topics.subscribe(topic);
  assert.match(checkpoint.cluster, /^[\da-f]{16}$/); // As the Python SDK writes it.
  const changes = [{ cluster: "1" }, { pattern: "a" }, { headers: { a: "b" } }, { revision: -1 }, { position: 2 ** 52 }];
  for (const change of changes) {
    const refusal = { code: "invalid_request", details: { field: "checkpoint" } };
    await assert.rejects(topics.subscribe(topic, { checkpoint: { ...checkpoint, ...change } }), refusal);
  }
});

test("a subscription that would skip messages or match nothing is refused", async (t) => {
  const [{ topics }, root] = [await open(t), unique()];
  const after = { [`${root}.busy`]: 1 };
  for (const pattern of [`${root}.>`, `${root}.quiet`]) {
    await assert.rejects(topics.subscribe(pattern, { after }), { code: "invalid_request", details: { field: "after" } });
  }
  for (const pattern of [`${root}.#`, `${root}/+/a`]) {
    await assert.rejects(topics.subscribe(pattern), { code: "invalid_request", details: { field: "pattern" } });
  }
  for (const topic of ["busy", "quiet"]) await topics.publish(`${root}.${topic}`, topic);
  const saved = { ...after, [`progress of ${root}.>`]: 1 };
  assert.deepEqual(payloads(await take(await topics.subscribe(`${root}.>`, { start: "earliest", after: saved }), 1)), ["quiet"]);
});
