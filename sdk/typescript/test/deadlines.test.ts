/** How waits and callbacks are ended. The tests run concurrently, because several wait for a time limit. */

import assert from "node:assert/strict";
import { suite, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { LEAVE_MS } from "../src/sessions.ts";
import { aborted, hold, open, openProxied, queued, unique, until } from "./support.ts";

suite("deadlines", { concurrency: true }, () => {
  test("a cluster that does not answer is not mistaken for a lock that is taken", async (t) => {
    const [{ client, proxy }, name, ttlMs] = [await openProxied(t), unique(), 60_000];
    await client.locks.request(name, { ttlMs }, () => {});
    proxy.cut("down");
    await until(() => client.connection.state !== "connected");
    const request = client.locks.request(name, { ttlMs, ifAvailable: true }, () => "called");
    await assert.rejects(request, { code: "connect_failed" });
  });

  test("a queued request times out and leaves the queue, even if the cluster's timeout is late", async (t) => {
    const [client, name] = [await open(t), unique()];
    await hold(client, name);
    const stream = client.connection.stream.bind(client.connection);
    // Like a change of leader, this postpones the cluster's timeout.
    client.connection.stream = (op, params, ...rest) => stream(op, { ...params(), timeout_ms: 60_000 }, ...rest);
    for (const timeoutMs of [0, 500]) {
      await assert.rejects(client.locks.request(name, { timeoutMs }, assert.fail), { code: "acquire_timeout" });
      await queued(client, name, 0);
    }
  });

  test("a timeout names the holder, if the cluster reports it promptly", async (t) => {
    const [client, name] = [await open(t), unique()];
    await hold(client, name);
    const timeOut = () => client.locks.request(name, { timeoutMs: 200 }, assert.fail).catch((error) => error.message);
    await until(async () => /held for .* by /.test(await timeOut()));
  });

  test("an abort does not wait for an unreachable cluster, and the ticket leaves later", async (t) => {
    const [direct, { client, proxy }, name] = [await open(t), await openProxied(t), unique()];
    const controller = new AbortController();
    await hold(direct, name);
    const waiting = client.locks.request(name, { signal: controller.signal, ttlMs: 60_000 }, assert.fail);
    await queued(client, name, 1);
    proxy.mode = "hanging";
    const call = client.kv.get(name, { timeoutMs: LEAVE_MS / 2 });
    controller.abort();
    await assert.rejects(Promise.race([waiting, call]), { name: "AbortError" });
    proxy.cut();
    await queued(direct, name, 0);
  });

  test("the timeout of calls does not end a request that has no session yet", async (t) => {
    const [{ client, proxy }, name] = [await openProxied(t, { timeoutMs: 2000 }), unique()];
    proxy.mode = "deaf";
    const request = client.locks.request(name, { timeoutMs: 60_000 }, () => "granted");
    await assert.rejects(client.kv.get(name, { timeoutMs: 2500 }));
    proxy.cut();
    assert.equal(await request, "granted");
  });

  for (const [closed, code] of [["client", "client_closed"], ["session", "session_lost"]]) {
    test(`closing a ${closed} lets a callback finish before the lock passes on`, async (t) => {
      const [direct, client, name] = [await open(t), await open(t), unique()];
      const session = await client.sessions.open();
      const { lock, release } = await hold(client, name, { session });
      const waiting = assert.rejects(client.locks.request(name, { session }, assert.fail), { code });
      const next = direct.locks.request(name, async () => (await direct.kv.get(name))?.value);
      await queued(direct, name, 2);
      const closing = (closed === "client" ? client : session).close();
      assert.ok(lock.signal.aborted && !lock.held);
      await waiting;
      await assert.rejects(client.locks.request(unique(), { session }, assert.fail), { code });
      await client.kv.put(name, "last step", { guard: lock });
      await Promise.all([release(), closing]);
      assert.equal(await next, "last step");
    });
  }

  test("a callback that is interrupted by closing, or outlasts it, has lost its grant", async (t) => {
    const [client, elected] = [await open(t), Promise.withResolvers<void>()];
    const interrupted = client.elections.campaign(unique(), ({ signal }) => {
      elected.resolve();
      return sleep(2 ** 30, undefined, { signal });
    });
    await elected.promise;
    await Promise.all([
      assert.rejects(interrupted, { code: "leadership_lost" }),
      assert.rejects(client.locks.request(unique(), () => client.close()), { code: "lock_lost" }),
    ]);
  });

  test("closing the client aborts its holders and waiters, and keeps the lock of a running callback", async (t) => {
    const [direct, client, name] = [await open(t), await open(t), unique()];
    const { lock } = await hold(client, name, { ttlMs: 600_000 });
    const waiting = assert.rejects(client.locks.request(name, assert.fail), { code: "client_closed" });
    await queued(direct, name, 1);
    await Promise.all([client.close(), waiting, aborted(lock.signal)]);
    assert.equal((await direct.locks.query(name)).holders.length, 1);
  });

  test("closing a session keeps the lock of a running callback", async (t) => {
    const [client, name] = [await open(t), unique()];
    const session = await client.sessions.open({ ttlMs: 600_000 });
    await hold(client, name, { session });
    await session.close();
    await client.kv.put(name, "follows any release");
    assert.equal((await client.locks.query(name)).holders.length, 1);
  });
});
