/** `elections.run`: what makes it campaign again, and what ends it. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { Client, Leadership } from "../src/index.ts";
import { aborted, collectWarnings, open, openProxied, unique, until } from "./support.ts";

const hasCandidate = ({ connection }: Client, name: string) =>
  until(async () => (await connection.call("elections.get", { name })).candidates.length);
/** The two ways in which a callback can respond to a signal. */
const STOPS = { returns: aborted, throws: (signal: AbortSignal) => sleep(600_000, undefined, { signal }) };

test("run returns the callback's result, and resigns", async (t) => {
  const [{ elections }, name] = [await open(t), unique()];
  assert.equal((await elections.run(name, { value: "here" }, () => elections.leader(name)))?.value, "here");
  assert.equal(await elections.leader(name), undefined);
});

test("only the candidacy after a failure is marked, for the cluster's finding", async (t) => {
  const [{ elections, connection }, name] = [await open(t), unique()];
  collectWarnings(t);
  const marks: boolean[] = [];
  await elections.run(name, async () => {
    const { leader } = await connection.call("elections.get", { name });
    if (marks.push(leader!.ticket.startsWith("sdk-failed-")) === 1) throw new Error("broken");
  });
  assert.deepEqual(marks, [false, true]);
});

test("a failed callback is reported and restarted after a growing pause, whatever its error", async (t) => {
  const [{ elections, topics }, warnings] = [await open(t), collectWarnings(t)];
  const attempts = [() => topics.publish("..", ""), () => AbortSignal.abort().throwIfAborted(), () => "done"];
  assert.equal(await elections.run(unique(), () => attempts.shift()!()), "done");
  assert.equal(warnings.length, 2);
  assert.match(warnings[0]!, /1000 ms: CoordinatorError/);
  assert.match(warnings[1]!, /2000 ms: AbortError/);
});

for (const [how, stop] of Object.entries(STOPS)) {
  test(`a callback that ${how} at a hand-over runs again after its successor`, async (t) => {
    const [client, name, warnings] = [await open(t), unique(), collectWarnings(t)];
    const leaders: string[] = [];
    const run = client.elections.run(name, ({ handOverSignal }) => leaders.push("run") === 1 && stop(handOverSignal));
    const successor = client.elections.campaign(name, () => leaders.push("successor"));
    await hasCandidate(client, name);
    await client.connection.call("elections.hand_over", { name, within_ms: 60_000 });
    await Promise.all([run, successor]);
    assert.deepEqual([leaders, warnings], [["run", "successor", "run"], []]);
  });

  test(`a callback that ${how} at a loss runs again`, async (t) => {
    const [{ elections, connection }, name, warnings] = [await open(t), unique(), collectWarnings(t)];
    let terms = 0;
    await elections.run(name, async ({ signal }) => {
      if (++terms > 1) return;
      await connection.call("sessions.close", { session: (await elections.leader(name))!.session });
      await stop(signal);
    });
    assert.deepEqual([terms, warnings], [2, []]);
  });

  for (const cause of ["signal", "client", "session"] as const) {
    test(`the end of its ${cause} ends a run that waits, and one that leads and ${how}`, async (t) => {
      const [client, judge, name, controller] = [await open(t), await open(t), unique(), new AbortController()];
      const session = await client.sessions.open();
      const expected = { signal: RangeError, client: { code: "client_closed" }, session: { code: "session_lost" } }[cause];
      const stillLed: boolean[] = [];
      const started = Promise.withResolvers<void>();
      const lead = ({ signal, token }: Leadership) => {
        started.resolve();
        return stop(signal).finally(async () => stillLed.push((await judge.elections.leader(name))?.token === token));
      };
      const start = () => assert.rejects(client.elections.run(name, { session, signal: controller.signal }, lead), expected);
      const runs = [start(), start()];
      await Promise.all([started.promise, hasCandidate(judge, name)]);
      if (cause === "signal") controller.abort(new RangeError());
      else await { client, session }[cause].close();
      await Promise.all([...runs, start()]);
      assert.deepEqual(stillLed, [true]);
      await until(async () => !(await judge.elections.leader(name)));
    });
  }
}

test("closing the client ends the pause after a failure", async (t) => {
  const [client, warnings] = [await open(t), collectWarnings(t)];
  const run = client.elections.run(unique(), () => Promise.reject(undefined));
  await until(() => warnings.length);
  await Promise.all([assert.rejects(run, { code: "client_closed" }), client.close()]);
});

test("a run that starts in an outage outlasts the client's timeout", async (t) => {
  const { client, proxy } = await openProxied(t, { timeoutMs: 1000 });
  proxy.cut("down");
  const run = client.elections.run(unique(), () => "led");
  await assert.rejects(client.kv.get(unique()));
  proxy.cut();
  assert.equal(await run, "led");
});

test("invalid arguments and a timeout are not retried", async (t) => {
  const [{ elections }, name] = [await open(t), unique()];
  const invalid = { code: "invalid_request" };
  await assert.rejects(elections.run("", assert.fail), invalid);
  await assert.rejects(elections.run(name, {} as never), invalid);
  for (const options of [{ ttlMs: -1 }, { ttlMs: 1e15 }, { timeoutMs: -1 }, { value: 7 }, { session: {} }]) {
    await assert.rejects(elections.run(name, options as never, assert.fail), invalid);
  }
  const contend = () => elections.run(name, { timeoutMs: 0 }, assert.fail);
  await assert.rejects(elections.campaign(name, contend), { code: "acquire_timeout" });
});
