/** What the client sends, and what it makes of answers that a real member gives only by chance. */

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { NO_ID } from "../src/connection.ts";
import { ProtocolState, WINDOW_MAX } from "../src/connection/protocol-state.ts";
import { CoordinatorError } from "../src/errors.ts";
import { marginMs } from "../src/sessions.ts";
import { suspendAwareClock } from "../src/time.ts";
import { POSITIONS_UNCHECKED_MAX } from "../src/topics.ts";
import { afterwards, open, take, until } from "./support.ts";

const CLOCK_MS = 5_000_000;
const [A, B] = ["http://a.invalid", "http://b.invalid"];

/** Replace WebSocket with members that answer greetings, and leave other requests to the test. */
function scripted(t: TestContext) {
  const cluster = { id: "c", knowsClient: true, leaderless: new Set<string>(), requests: [] as any[] };
  let isOver = false;
  const refusals: (() => void)[] = [];
  class ScriptedSocket {
    static OPEN = 1;
    static CLOSED = 3;
    readyState = 1;
    bufferedAmount = 0;
    endpoint: string;
    onopen?: () => void;
    onclose?: (event: object) => void;
    onmessage?: (event: object) => void;

    constructor(url: string) {
      this.endpoint = `http://${new URL(url).host}`;
      queueMicrotask(() => this.onopen?.());
    }

    send(text: string) {
      for (const request of [JSON.parse(text)].flat()) {
        const reply = (message: object) => this.deliver({ id: request.id, ...message });
        const answer = (result: unknown) => reply({ type: "result", revision: 1, result });
        const refuse = (code: string, details = {}) =>
          reply({ type: "error", error: { code, message: code, details } });
        refusals.push(() => refuse("internal"));
        const item = (value: object) => reply({ type: "item", item: value });
        if (request.op === "ping") answer(null);
        else if (request.op.startsWith("auth.")) answer({ token: "t", expires_ms: 0 });
        else if (isOver && request.op !== "hello") refuse("internal");
        else if (request.op !== "hello") cluster.requests.push({ ...request, socket: this, answer, refuse, item });
        else if (![NO_ID, cluster.id].includes(request.params.cluster)) refuse("cluster_mismatch");
        else {
          const resumed = cluster.knowsClient && request.params.client !== NO_ID;
          const limits = { max_in_flight: WINDOW_MAX, max_request_bytes: 1 << 20 };
          answer({ client: "1", resumed, cluster: cluster.id, endpoints: [], features: [], ...limits, ...this.#leader });
        }
      }
    }

    get #leader() {
      return { leaderless_ms: cluster.leaderless.has(this.endpoint) ? 1000 : 0 };
    }

    deliver(message: object) {
      const header = { cluster: cluster.id, revision: 1, members: 1, clock_ms: CLOCK_MS, ...this.#leader };
      queueMicrotask(() => this.onmessage?.({ data: JSON.stringify({ ...message, header }) }));
    }

    close() {
      this.readyState = 3;
      this.onclose?.({ reason: "" });
    }
  }
  const original = globalThis.WebSocket;
  globalThis.WebSocket = ScriptedSocket as never;
  // What the test has left unanswered is refused, so that no call remains.
  afterwards(t, "repair", () => {
    isOver = true;
    for (const refuse of refusals) refuse();
  });
  afterwards(t, "remove", () => (globalThis.WebSocket = original));
  /** Wait for the next request with an operation, and remove it from the list. */
  const next = async (op: string) => {
    await until(() => cluster.requests.some((request) => request.op === op));
    return cluster.requests.splice(cluster.requests.findIndex((request) => request.op === op), 1)[0];
  };
  return { cluster, next };
}

test("the window counts from the oldest unanswered change, which is the floor", async (t) => {
  const { cluster, next } = scripted(t);
  const client = await open(t, { endpoints: A });
  for (let count = 0; count <= WINDOW_MAX; count++) client.kv.put("k", "v").catch(() => {});
  await turn();
  const [oldest, ...rest] = cluster.requests.splice(0);
  assert.equal(rest.length, WINDOW_MAX - 1);
  assert.ok(rest.every(({ floor, sent_ms }) => floor === oldest.id && sent_ms >= CLOCK_MS));
  for (const request of rest) request.answer({ revision: 1 });
  client.kv.get("k").catch(() => {});
  assert.equal((await next("kv.range")).floor, oldest.id);
  assert.deepEqual(cluster.requests, []);
  oldest.answer({ revision: 1 });
  const last = await next("kv.put");
  assert.equal(last.floor, last.id);
});

test("reads that the member cannot start wait in the client, where a renewal overtakes them", async (t) => {
  const { cluster, next } = scripted(t);
  const client = await open(t, { endpoints: A });
  for (let count = 0; count <= WINDOW_MAX; count++) client.kv.get("k").catch(() => {});
  await turn();
  const reads = cluster.requests.splice(0);
  assert.equal(reads.length, WINDOW_MAX);
  client.connection.call("leases.keepalive", { leases: [] }).catch(() => {});
  (await next("leases.keepalive")).refuse("internal");
  assert.deepEqual(cluster.requests, []);
  reads[0].refuse("internal");
  await next("kv.range");
});

test("a change in doubt keeps its id through refusals, and its outcome stays unknown", async (t) => {
  const { next } = scripted(t);
  const client = await open(t, { endpoints: A });
  const written = client.kv.put("k", "v");
  const first = await next("kv.put");
  first.refuse("outcome_unknown", { ask_again: true });
  const second = await next("kv.put");
  second.refuse("no_leader");
  const third = await next("kv.put");
  assert.deepEqual([second.id, third.id], [first.id, first.id]);
  third.refuse("permission_denied");
  await assert.rejects(written, { code: "outcome_unknown" });
});

test("only a refusal by the state machine settles a retry on the same connection", async (t) => {
  const { next } = scripted(t);
  const client = await open(t, { endpoints: A });
  for (const code of ["invalid_request", "already_exists", "not_found", "not_applied", "guard_failed"]) {
    const written = client.kv.put("k", "v");
    (await next("kv.put")).refuse("outcome_unknown", { ask_again: true });
    (await next("kv.put")).refuse(code);
    await assert.rejects(written, { code: code === "guard_failed" ? code : "outcome_unknown" });
  }
});

test("a reused id does not rule out the first attempt", async (t) => {
  const { next } = scripted(t);
  const client = await open(t, { endpoints: A });
  const written = client.kv.put("k", "v");
  (await next("kv.put")).socket.close();
  (await next("kv.put")).refuse("request_reused");
  await assert.rejects(written, { code: "outcome_unknown" });
});

test("an unanswered call that is sent once is not reported as not applied", () => {
  const protocolState = new ProtocolState();
  const codes: string[] = [];
  const reject = (error: unknown) => codes.push((error as CoordinatorError).code);
  const request = { op: "topics.request", mode: "once", params: () => "{}", timeoutMs: 0, resolve() {}, reject } as const;
  protocolState.onSent(protocolState.add(request));
  protocolState.add(request);
  protocolState.expire(() => new CoordinatorError("no_leader", "there is no leader"));
  assert.deepEqual(codes, ["connection_lost", "no_leader"]);
});

test("a forgotten client resends only what was certainly not applied", async (t) => {
  const { cluster, next } = scripted(t);
  const client = await open(t, { endpoints: A });
  const [inDoubt, refused] = [client.kv.put("in doubt", ""), client.kv.put("refused", "")];
  const { socket } = await next("kv.put");
  (await next("kv.put")).refuse("outcome_unknown", { client: "1" });
  await turn();
  cluster.knowsClient = false;
  socket.close();
  await assert.rejects(inDoubt, { code: "outcome_unknown" });
  const again = await next("kv.put");
  assert.equal(again.params.key, "refused");
  again.answer({ revision: 2 });
  assert.deepEqual(await refused, { revision: 2 });
});

test("a client moves from a member without a leader to one that has one", async (t) => {
  const { cluster, next } = scripted(t);
  cluster.leaderless.add(A);
  const client = await open(t, { endpoints: [A, B], spread: "none" });
  client.kv.put("k", "v").catch(() => {});
  assert.equal((await next("kv.put")).socket.endpoint, B);
});

test("a registration moves to a cluster that has replaced its own, and other calls do not", async (t) => {
  const { cluster, next } = scripted(t);
  const client = await open(t, { endpoints: A });
  const registering = client.services.register("orders");
  (await next("sessions.open")).answer({ session: "old", ttl_ms: 10_000 });
  const first = await next("services.register");
  first.answer({ revision: 1 });
  const registration = await registering;
  cluster.id = "restored";
  first.socket.close();
  (await next("sessions.open")).answer({ session: "new", ttl_ms: 10_000 });
  const second = await next("services.register");
  assert.deepEqual([second.params.session, second.params.renews], ["new", undefined]);
  second.answer({ revision: 1 });
  await until(() => registration.registered);
  await assert.rejects(client.kv.get("k"), { code: "cluster_mismatch" });
  void client.close();
  (await next("sessions.close")).answer({});
});

test("a session is trusted from the sending of its renewal, less the margin", async (t) => {
  const { next } = scripted(t);
  const ttlMs = 9000;
  let time = performance.now();
  const epoch = Date.now() - time;
  t.mock.method(performance, "now", () => time);
  t.mock.method(Date, "now", () => epoch + time);
  const opening = (await open(t, { endpoints: A, timeoutMs: Infinity })).sessions.open({ ttlMs });
  (await next("sessions.open")).answer({ session: "s", ttl_ms: ttlMs });
  const session = await opening;
  const sentAt = (time += ttlMs / 3 + 1);
  const renewal = await next("leases.keepalive");
  time += 1000;
  renewal.answer({ ttls_ms: [ttlMs] });
  await turn();
  time = sentAt + ttlMs - marginMs(ttlMs) - 1;
  assert.ok(session.alive);
  time += 2;
  assert.ok(!session.alive);
});

test("a lock that is released before its request is answered leaves no stream", async (t) => {
  const { next } = scripted(t);
  const done = (await open(t, { endpoints: A })).locks.request("l", () => {});
  (await next("sessions.open")).answer({ session: "s", ttl_ms: 10_000 });
  const request = await next("locks.acquire");
  request.item({ state: "granted", token: 1 });
  (await next("locks.release")).answer({});
  await done;
  request.answer({ state: "queued" });
  assert.deepEqual((await next("stream.cancel")).params, { stream: request.id });
});

test("a stream that is cancelled while it opens is cancelled once it exists", async (t) => {
  const { cluster, next } = scripted(t);
  const events: unknown[] = [];
  const record = (event: unknown) => events.push(event);
  const { connection } = await open(t, { endpoints: A });
  const stream = connection.stream("cluster.watch", {}, { opened: record, item: record, ended: record });
  const request = await next("cluster.watch");
  stream.cancel();
  await turn();
  assert.deepEqual(cluster.requests, [], "the member would ignore a cancellation now");
  request.item({});
  request.answer(null);
  assert.deepEqual((await next("stream.cancel")).params, { stream: request.id });
  assert.deepEqual(events, []);
});

test("the clock counts a suspend, and where it can tell, ignores a wall clock that was set", () => {
  const HOUR = 3_600_000;
  const times = { monotonic: 0, wall: 0, uptime: 0 };
  const inBrowser = suspendAwareClock(() => times.monotonic, () => times.wall);
  const inNode = suspendAwareClock(() => times.monotonic, () => times.wall, () => times.uptime);
  times.wall -= 5 * HOUR;
  assert.deepEqual([inBrowser(), inNode()], [0, 0]);
  times.wall += HOUR;
  times.uptime += HOUR;
  assert.deepEqual([inBrowser(), inNode()], [HOUR, HOUR]);
  times.wall += HOUR;
  assert.deepEqual([inBrowser(), inNode()], [2 * HOUR, HOUR]);
});

async function subscribed(t: TestContext, bufferSize: number) {
  const { cluster, next } = scripted(t);
  const opening = (await open(t, { endpoints: A })).topics.subscribe("t", { bufferSize });
  const request = await next("topics.subscribe");
  request.answer(null);
  request.item({ type: "ready", revision: 1, clock_ms: 1 });
  const deliver = (count: number, payload: string) => {
    for (let sequence = 1; sequence <= count; sequence++) {
      request.item({ type: "messages", revision: 1, messages: [{ topic: "t", sequence, payload, headers: {} }] });
    }
    return turn();
  };
  return { cluster, next, request, deliver, stream: await opening };
}

test("a stream gives credit only for what has been read", async (t) => {
  const { cluster, next, request, deliver, stream } = await subscribed(t, 4);
  assert.equal(request.params.credit, 4);
  await deliver(4, "x");
  assert.deepEqual(cluster.requests, []);
  await take(stream, 2);
  assert.deepEqual((await next("stream.credit")).params, { stream: request.id, amount: 2 });
});

test("a stream of large messages pauses until they have been read", async (t) => {
  const { cluster, next, deliver, stream } = await subscribed(t, 256);
  await deliver(20, "x".repeat(1 << 20));
  assert.deepEqual(cluster.requests.map(({ op }) => op), ["stream.cancel"]);
  await take(stream, 16);
  assert.deepEqual((await next("topics.subscribe")).params.after, { t: 16 });
});

test("a subscription lists no more topics than it has positions", async (t) => {
  const { cluster, next } = scripted(t);
  const opening = (await open(t, { endpoints: A })).topics.subscribe(">");
  const request = await next("topics.subscribe");
  request.answer(null);
  request.item({ type: "ready", revision: 1, clock_ms: 1 });
  await opening;
  for (let count = 0; count < POSITIONS_UNCHECKED_MAX + 2; count++) {
    const messages = [{ topic: `t${count}`, sequence: 1, payload: "", headers: {} }];
    request.item({ type: "messages", revision: count + 2, messages });
  }
  for (const page of ["a", "b"]) {
    const topics = Array.from({ length: POSITIONS_UNCHECKED_MAX }, (_, count) => ({ topic: `${page}${count}` }));
    (await next("topics.list")).answer({ topics, next: page });
  }
  await turn();
  assert.deepEqual(cluster.requests.filter(({ op }) => op === "topics.list"), []);
});

test("a subscription drops the positions of deleted topics, and then resumes by revision", async (t) => {
  const { next } = scripted(t);
  const opening = (await open(t, { endpoints: A })).topics.subscribe(">", { start: "earliest", after: { given: 7, gone: 3 } });
  const request = await next("topics.subscribe");
  request.answer(null);
  request.item({ type: "ready", revision: 1, clock_ms: 1 });
  await opening;
  let revision = 1;
  const deliver = (topic: string, sequence = 1) =>
    request.item({ type: "messages", revision: ++revision, messages: [{ topic, sequence, payload: "", headers: {} }] });
  for (let count = 0; count < POSITIONS_UNCHECKED_MAX - 1; count++) deliver(`t${count}`);
  deliver("newest");
  (await next("topics.list")).answer({ topics: [{ topic: "given" }, { topic: "t0" }], next: "more" });
  deliver("t2", 2);
  (await next("topics.list")).answer({ topics: [{ topic: "t1" }], next: "" });
  await turn();
  request.socket.close();
  const { after, seen_revision } = (await next("topics.subscribe")).params;
  assert.deepEqual([after, seen_revision], [{ given: 7, t0: 1, t1: 1, t2: 2, newest: 1 }, revision - 1]);
});

test("a subscription resumes with no more positions than a visitor may send", async (t) => {
  const { next } = scripted(t);
  const given = Object.fromEntries(Array.from({ length: 8191 }, (_, count) => [`t${count}`, 1]));
  const opening = (await open(t, { endpoints: A })).topics.subscribe(">", { start: "earliest", after: given });
  const request = await next("topics.subscribe");
  request.answer(null);
  request.item({ type: "ready", revision: 1, clock_ms: 1 });
  await opening;
  const messages = ["older", "newer"].map((topic) => ({ topic, sequence: 1, payload: "", headers: {} }));
  request.item({ type: "messages", revision: 9, messages });
  await next("topics.list");
  request.socket.close();
  const { after, seen_revision } = (await next("topics.subscribe")).params;
  assert.deepEqual([after, seen_revision], [{ ...given, newer: 1 }, 8]);
});

test("a subscription resumes from the progress that it was sent", async (t) => {
  const { next } = scripted(t);
  const opening = (await open(t, { endpoints: A })).topics.subscribe("quiet");
  const request = await next("topics.subscribe");
  request.answer(null);
  request.item({ type: "ready", revision: 1, clock_ms: 1 });
  await opening;
  request.item({ type: "messages", revision: 9, messages: [] });
  await turn();
  request.socket.close();
  assert.equal((await next("topics.subscribe")).params.seen_revision, 9);
});

for (const direction of ["download", "upload"]) {
  test(`a slow ${direction} keeps its connection only while it makes progress`, async (t) => {
    const { next } = scripted(t);
    let time = performance.now();
    const epoch = Date.now() - time;
    t.mock.method(performance, "now", () => time);
    t.mock.method(Date, "now", () => epoch + time);
    const intervals = t.mock.method(globalThis, "setInterval");
    const client = await open(t, { endpoints: [A, B], spread: "none" });
    const tick = intervals.mock.calls[0]!.arguments[0] as () => void;
    const pass = async (seconds: number, eachSecond = () => {}) => {
      for (let second = 0; second < seconds; second++) {
        time += 1000;
        eachSecond();
        await turn();
        tick();
      }
    };
    const written = client.kv.put("k", "v");
    const { socket, id } = await next("kv.put");
    const unanswered = t.mock.method(socket, "send", () => {});
    const progress = () => (direction === "upload" ? socket.deliver({ type: "header" }) : socket.onmessage({ data: "+ " }));
    await pass(20, progress);
    assert.equal(socket.readyState, WebSocket.OPEN);
    assert.ok(unanswered.mock.callCount() > 1, "the member must keep hearing from the client");
    const answer = JSON.stringify({ id, type: "result", result: { revision: 2 }, header: client.connection.header });
    socket.onmessage({ data: `+${answer.slice(0, 9)}` });
    socket.onmessage({ data: `=${answer.slice(9)}` });
    assert.deepEqual(await written, { revision: 2 });
    await pass(2, progress);
    await pass(8);
    assert.equal(socket.readyState, WebSocket.CLOSED);
  });
}
