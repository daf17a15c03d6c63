import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { CoordinatorError } from "../src/errors.ts";
import { CLEANUP_MS } from "../src/grants.ts";
import { IDLE_SESSIONS_MAX } from "../src/sessions.ts";
import { aborted, hold, open, openProxied, queued, take, unique, until } from "./support.ts";

const SHORT_TTL_MS = 1000;

test("a lock is granted in the order of asking, with rising tokens", async (t) => {
  const [{ locks, kv }, name] = [await open(t), unique()];
  const order: number[] = [];
  const tokens = await Promise.all(
    [0, 1, 2, 3, 4].map((index) =>
      locks.request(name, async (lock) => {
        await kv.put(name, String(Number((await kv.get(name))?.value ?? 0) + 1), { guard: lock });
        order.push(index);
        return lock.token;
      }),
    ),
  );
  assert.deepEqual(order, [0, 1, 2, 3, 4]);
  assert.ok(tokens.every((token, index) => token > (tokens[index - 1] ?? 0)));
  assert.equal((await kv.get(name))?.value, "5");
  assert.deepEqual(await locks.query(name), { holders: [], queue: [] });
});

test("shared holders exclude an exclusive one", async (t) => {
  const [client, name] = [await open(t), unique()];
  const holders = [await hold(client, name, { mode: "shared" }), await hold(client, name, { mode: "shared" })];
  assert.equal(await client.locks.request(name, { ifAvailable: true }, (lock) => lock), null);
  await assert.rejects(client.locks.request(name, { timeoutMs: 20 }, assert.fail), { code: "acquire_timeout" });
  for (const { release } of holders) await release();
  assert.equal(await client.locks.request(name, { ifAvailable: true }, (lock) => lock?.mode), "exclusive");
});

test("a callback that throws releases the lock, which then guards nothing", async (t) => {
  const [client, name] = [await open(t), unique()];
  await assert.rejects(client.locks.request(name, () => assert.fail("own")), { message: "own" });
  const lock = await client.locks.request(name, { timeoutMs: 0 }, (held) => held);
  assert.equal(lock.held, false);
  await assert.rejects(client.kv.put(name, "", { guard: lock }), { code: "guard_failed" });
});

test("an aborted wait leaves the queue", async (t) => {
  const [client, name, controller] = [await open(t), unique(), new AbortController()];
  await hold(client, name);
  const waiting = client.locks.request(name, { signal: controller.signal }, assert.fail);
  await queued(client, name, 1);
  controller.abort();
  await assert.rejects(waiting, { name: "AbortError" });
  assert.deepEqual((await client.locks.query(name)).queue, []);
});

test("a wait that is aborted while its grant is in doubt frees the lock", async (t) => {
  const [direct, { client, proxy }, name] = [await open(t), await openProxied(t), unique()];
  const [session, controller] = [await client.sessions.open(), new AbortController()];
  proxy.mode = "deaf";
  const waiting = client.locks.request(name, { session, signal: controller.signal }, assert.fail);
  await until(async () => (await direct.locks.query(name)).holders.length);
  controller.abort();
  proxy.cut();
  await assert.rejects(waiting, { name: "AbortError" });
  await until(async () => !(await direct.locks.query(name)).holders.length);
  assert.ok(session.alive);
});

test("a waiter keeps its place, and learns of a grant that it missed", async (t) => {
  const [direct, { client, proxy }, name] = [await open(t), await openProxied(t), unique()];
  const first = await hold(direct, name);
  const order: string[] = [];
  const second = client.locks.request(name, () => order.push("second"));
  await queued(client, name, 1);
  const third = direct.locks.request(name, () => order.push("third"));
  await queued(direct, name, 2);
  proxy.cut("down");
  await first.release();
  proxy.cut();
  await Promise.all([second, third]);
  assert.deepEqual(order, ["second", "third"]);
});

test("a waiter whose session is ended fails with session_lost", async (t) => {
  const [client, name] = [await open(t), unique()];
  await hold(client, name);
  const session = await client.sessions.open();
  const waiting = assert.rejects(client.locks.request(name, { session }, assert.fail), { code: "session_lost" });
  await queued(client, name, 1);
  await client.connection.call("sessions.close", { session: session.id });
  await waiting;
});

test("a forced release aborts the signal, also after a reconnect", async (t) => {
  const [direct, { client, proxy }, name] = [await open(t), await openProxied(t), unique()];
  const request = client.locks.request(name, async ({ signal }) => {
    proxy.cut("down");
    await direct.connection.call("locks.force_release", { name, reason: "stuck" });
    proxy.cut();
    await sleep(2 ** 30, undefined, { signal });
  });
  await assert.rejects(request, { code: "lock_lost" });
});

test("the cluster refuses the guard of a holder that has not heard of its loss", async (t) => {
  const [direct, { client, proxy }, name] = [await open(t), await openProxied(t), unique()];
  const { lock, release } = await hold(client, name);
  proxy.cut("down");
  await direct.connection.call("locks.force_release", { name, reason: "stuck" });
  const writes = [client.kv.put(name, "", { guard: lock }), client.topics.publish(name, "", { guard: lock })];
  proxy.cut();
  await Promise.all(writes.map((write) => assert.rejects(write, { code: "guard_failed" })));
  await assert.rejects(release(), { code: "lock_lost" });
});

test("a holder that is cut off is told before the next one is granted", async (t) => {
  const [direct, { client, proxy }, name] = [await open(t), await openProxied(t), unique()];
  const { lock, release } = await hold(client, name, { ttlMs: SHORT_TTL_MS });
  let wasTold = false;
  lock.signal.addEventListener("abort", () => (wasTold = true));
  proxy.mode = "hanging";
  assert.equal(await direct.locks.request(name, () => wasTold), true);
  await assert.rejects(release(), { code: "lock_lost" });
});

test("a paused holder learns of its loss at its next use, before any timer runs", async (t) => {
  const uses = {
    aborted: ({ signal }) => () => assert.ok(signal.aborted),
    throwIfAborted: ({ signal }) => () => assert.throws(() => signal.throwIfAborted(), { code: "lock_lost" }),
    held: (lock) => () => assert.ok(!lock.held),
    throwIfLost: (lock) => () => assert.throws(() => lock.throwIfLost(), { code: "lock_lost" }),
    cause: ({ signal }) => () => assert.throws(() => signal.throwIfAborted(), /the event loop was blocked/),
  };
  const checks = [];
  for (const use of Object.values(uses)) {
    checks.push(use((await hold(await open(t), unique(), { ttlMs: SHORT_TTL_MS })).lock));
  }
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, SHORT_TTL_MS);
  for (const check of checks) check();
});

test("observers see every term and proclamation, across a broken connection", async (t) => {
  const [{ elections, kv }, { client, proxy }, name] = [await open(t), await openProxied(t), unique()];
  const changes = await client.elections.observe(name, { bufferSize: 1 });
  proxy.cut("down");
  await elections.campaign(name, { value: "a" }, async (leadership) => {
    await leadership.proclaim("b");
    await kv.put(name, "", { guard: leadership });
    assert.equal((await elections.leader(name))?.token, leadership.token);
  });
  proxy.cut();
  const seen = (await take(changes, 4)).map(({ kind, leader }) => [kind, leader?.value]);
  assert.deepEqual(seen, [["vacant", undefined], ["elected", "a"], ["proclaimed", "b"], ["vacant", undefined]]);
  assert.equal(await elections.leader(name), undefined);
});

test("unused sessions do not pile up when each request has another TTL", async (t) => {
  const [client, name] = [await open(t), unique()];
  const [holder, registration] = [await hold(client, unique()), await client.services.register(name, { ttlMs: 9000 })];
  const used = new Set<string>();
  for (let count = 0; count < 3 * IDLE_SESSIONS_MAX; count++) {
    const { holders } = await client.locks.request(name, { ttlMs: 60_000 + count }, () => client.locks.query(name));
    used.add(holders[0]!.session);
  }
  await until(async () => {
    const { sessions } = await client.connection.call("sessions.list", {});
    return sessions.filter(({ session }) => used.has(session)).length === IDLE_SESSIONS_MAX + 1;
  });
  assert.ok(holder.lock.held && registration.registered);
  await holder.release();
});

test("requests are granted in the order of their calls, whatever their options", async (t) => {
  const [client, name, { signal }] = [await open(t), unique(), new AbortController()];
  const session = await client.sessions.open();
  const variants = [{ signal }, {}, { ttlMs: 30_000 }, { session }, { signal, timeoutMs: 60_000 }, {}];
  for (const request of [client.locks.request, client.locks.request, client.elections.campaign]) {
    const order: number[] = [];
    await Promise.all(variants.map((options, index) => request(name, options, () => order.push(index))));
    assert.deepEqual(order, [...variants.keys()]);
  }
  const first = hold(client, name, { signal, ttlMs: 40_000 });
  const invalid = assert.rejects(client.locks.request(name, { ttlMs: -1 }, assert.fail), { code: "invalid_request" });
  assert.equal(await client.locks.request(name, { ifAvailable: true }, (lock) => lock), null);
  await Promise.all([first, invalid]);
});

test("a holder sees a hand-over request and its withdrawal, and can still write", async (t) => {
  const [client, other, name, controller] = [await open(t), await open(t), unique(), new AbortController()];
  const { lock, release } = await hold(client, name);
  const leaving = assert.rejects(other.locks.request(name, { signal: controller.signal }, assert.fail));
  await queued(other, name, 1);
  await other.connection.call("locks.hand_over", { name, within_ms: 60_000 });
  await aborted(lock.handOverSignal);
  // Sent together, so that the successor has left when the time is up.
  const hurried = other.connection.call("locks.hand_over", { name, within_ms: 500 });
  controller.abort();
  await Promise.all([hurried, leaving, until(() => !lock.handOverSignal.aborted)]);

  const next = other.locks.request(name, () => {});
  await queued(other, name, 1);
  await other.connection.call("locks.hand_over", { name, within_ms: 60_000, reason: "deploy" });
  await aborted(lock.handOverSignal);
  assert.match(lock.handOverSignal.reason.message, /deploy/);
  await client.kv.put(name, "", { guard: lock });
  await Promise.all([release(), next]);
});

test("at its time limit a lock passes on while the callback still runs", async (t) => {
  const [{ locks, kv }, name] = [await open(t), unique()];
  const stuck = locks.request(name, { timeLimitMs: 20 }, async (lock) => {
    await locks.request(name, () => {});
    assert.throws(() => lock.extend(), { code: "lock_lost" });
    await assert.rejects(kv.put(name, "", { guard: lock }), { code: "guard_failed" });
  });
  await assert.rejects(stuck, { code: "lock_lost", message: /time limit of 20 ms/ });
});

test("at its time limit a lock is kept for a callback that stops", async (t) => {
  const [{ locks }, name] = [await open(t), unique()];
  let wasFree: boolean | undefined;
  const stopping = locks.request(name, { timeLimitMs: 20, ttlMs: 1_000_000 }, async (lock) => {
    await aborted(lock.signal);
    wasFree = await locks.request(name, { ifAvailable: true }, (rival) => rival !== null);
  });
  await assert.rejects(stopping, { code: "lock_lost" });
  assert.equal(wasFree, false);
  await locks.request(name, () => {});
});

test("extend replaces a time limit, which may exceed the range of a timer", async (t) => {
  const [{ locks }, name] = [await open(t), unique()];
  const busy = locks.request(name, { timeLimitMs: 2 ** 32 }, async (lock) => {
    lock.extend();
    await assert.rejects(locks.request(name, { timeoutMs: 20 }, assert.fail), { code: "acquire_timeout" });
    lock.extend(1);
    for (;;) lock.throwIfLost(); // No timer can run.
  });
  await assert.rejects(busy, { code: "lock_lost", message: /time limit of 1 ms/ });
});

test("an invalid time limit is refused", async (t) => {
  const [{ locks }, name] = [await open(t), unique()];
  const refusal = { code: "invalid_request", message: /timeLimitMs/ };
  for (const timeLimitMs of [0, -1, NaN, Infinity, true, "5", null] as number[]) {
    await assert.rejects(locks.request(name, { timeLimitMs }, assert.fail), refusal);
    await locks.request(name, (lock) => assert.throws(() => lock.extend(timeLimitMs), refusal));
  }
});

test("a loss lasts, even while the same client holds the lock again", async (t) => {
  const [client, name] = [await open(t), unique()];
  const { lock, release } = await hold(client, name);
  await client.connection.call("locks.force_release", { name, reason: "stuck" });
  await aborted(lock.signal);
  const next = await hold(client, name);
  assert.throws(() => lock.extend(1), { code: "lock_lost" });
  assert.deepEqual([lock.held, lock.signal.aborted], [false, true]);
  await assert.rejects(client.kv.put(name, "stale", { guard: lock }), { code: "guard_failed" });
  await assert.rejects(release(), { code: "lock_lost" });
  await client.kv.put(name, "current", { guard: next.lock });
});

test("only a callback that outlasts its time for cleanup is reported, and only once", async (t) => {
  const client = await open(t);
  const [stuck, tidy] = [await hold(client, unique()), await hold(client, unique())];
  const warnings = t.mock.method(process, "emitWarning", () => {});
  const started = t.mock.method(globalThis, "setTimeout");
  const cleared = t.mock.method(globalThis, "clearTimeout");
  for (const { lock } of [stuck, tidy]) {
    await client.connection.call("locks.force_release", { name: lock.name, reason: "stuck" });
    await aborted(lock.signal);
  }
  await assert.rejects(tidy.release(), { code: "lock_lost" });
  assert.equal(warnings.mock.callCount(), 0);
  // Advancing all timers would also end the connection, so only those of the cleanup are fired.
  const stopped = new Set<unknown>(cleared.mock.calls.map((call) => call.arguments[0]));
  for (const { arguments: [fire, ms], result: timer } of started.mock.calls) {
    if (ms !== CLEANUP_MS || stopped.has(timer)) continue;
    assert.equal(timer!.hasRef(), false);
    fire();
  }
  assert.equal(warnings.mock.callCount(), 1);
  assert.ok(String(warnings.mock.calls[0]!.arguments[0]).includes(stuck.lock.name));
  await assert.rejects(stuck.release(), { code: "lock_lost" });
});

for (const code of ["permission_denied", "exhausted"] as const) {
  test(`a holder whose stream keeps failing with ${code} learns of a forced release`, async (t) => {
    const [client, name] = [await open(t), unique()];
    const stream = client.connection.stream.bind(client.connection);
    client.connection.stream = (op, params, handlers, options) => {
      const handle = stream(op, params, {
        ...handlers,
        opened: (...answer) => {
          if (op === "locks.acquire") handlers.opened?.(...answer);
          handle.cancel();
          handlers.ended(new CoordinatorError(code, "refused"));
        },
      }, options);
      return handle;
    };
    const { lock, release } = await hold(client, name, { ttlMs: code === "exhausted" ? 600_000 : 2000 });
    await client.connection.call("locks.force_release", { name, reason: "stuck" });
    await aborted(lock.signal);
    await assert.rejects(release(), { code: "lock_lost", message: code === "exhausted" ? /stuck/ : /refused/ });
  });
}

test("a loss reaches every holder, although the program's callbacks throw", async (t) => {
  const [direct, { client, proxy }, name] = [await open(t), await openProxied(t), unique()];
  const uncaught = new Set<string>();
  process.setUncaughtExceptionCaptureCallback((error) => uncaught.add(error.message));
  t.after(() => process.setUncaughtExceptionCaptureCallback(null));
  const handlers = { item: () => assert.fail("item"), ended: () => assert.fail("ended") };
  client.connection.stream("services.watch", { namespace: "default", service: name }, handlers);
  await until(() => uncaught.has("item"));
  const session = await client.sessions.open({ ttlMs: 600_000 });
  const holders = [await hold(client, name, { session }), await hold(client, unique(), { session })];
  for (const { lock } of holders) lock.signal.addEventListener("abort", () => assert.fail("abort"));
  const unsubscribe = client.connection.subscribe(() => assert.fail("state"));

  proxy.cut("down");
  await direct.connection.call("sessions.close", { session: session.id });
  proxy.cut();

  for (const { lock, release } of holders) {
    await aborted(lock.signal);
    await assert.rejects(release(), { code: "lock_lost" });
  }
  unsubscribe();
  assert.equal(await client.locks.request(name, (lock) => lock.held), true);
  assert.deepEqual([...uncaught].sort(), ["abort", "ended", "item", "state"]);
});
