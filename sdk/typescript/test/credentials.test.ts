/** Failover and timeouts with each credential. Needs three members that require a login, and kills one of them. */

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { Credentials } from "../src/connection.ts";
import type { Client, ClientOptions } from "../src/index.ts";
import { findLeader, hold, login, members, open, pause, take, unique, until } from "./support.ts";

/** Long enough for a client that stopped its timers when it had nothing to do. */
const IDLE_MS = 500;
const TIMEOUT_MS = 200;

type Member = (typeof members)[number];
type Check = () => Promise<unknown>;
/** Brings a client into its state before the failure; returns what must hold after it. */
type Scenario = (client: Client) => Promise<Check>;

async function allCredentials(t: TestContext, issuer: Member): Promise<Record<string, Credentials>> {
  const { connection } = await open(t, { endpoints: issuer.url });
  const user = { user: login.user!, password: login.password! };
  const token = async () => (await connection.call("auth.login", user)).token;
  return {
    "a password": user,
    "an API key": { token: (await connection.call("api_keys.create", { user: user.user })).secret },
    "a token": { token: await token() },
    "a token function": { token },
  };
}

const failover: Record<string, Scenario> = {
  idle: async ({ kv }) => {
    const key = unique();
    await kv.put(key, "before");
    return async () => {
      assert.equal((await kv.get(key))?.value, "before");
      await kv.put(key, "after");
    };
  },
  busy: async (client) => {
    const name = unique();
    const { lock, release } = await hold(client, name, { ttlMs: 20_000 });
    const subscription = await client.topics.subscribe(name);
    const first = client.connection.endpoint;
    const sent: string[] = [];
    const publishing = (async () => {
      while (client.connection.endpoint === first) {
        sent.push(unique());
        await client.topics.publish(name, sent.at(-1)!, { guard: lock });
      }
    })();
    return async () => {
      await publishing;
      assert.deepEqual((await take(subscription, sent.length)).map(({ payload }) => payload), sent);
      await release();
    };
  },
};

/** Calls fail in time, both before and after the client has given up its connection. */
async function timesOut({ kv, connection }: Client): Promise<void> {
  const options = { timeoutMs: TIMEOUT_MS };
  await Promise.all([
    assert.rejects(kv.get(unique(), options), { code: /^(connection_lost|connect_failed)$/ }),
    assert.rejects(kv.put(unique(), "", options), { code: /^(outcome_unknown|connect_failed)$/ }),
  ]);
  await until(() => connection.state === "connecting");
  await assert.rejects(kv.put(unique(), "", options), { code: "connect_failed" });
}

const timeouts: Record<string, Scenario> = {
  idle: async (client) => () => timesOut(client),
  busy: async (client) => {
    await client.kv.watch(unique());
    const reading = (async () => {
      for (;;) await client.kv.get(unique(), { timeoutMs: 2000 });
    })();
    const failed = assert.rejects(reading, { code: /^(connection_lost|connect_failed)$/ });
    return () => Promise.all([failed, timesOut(client)]);
  },
};

/** Put a client with each credential through each scenario, all at once, while a follower fails. */
async function testFailure(t: TestContext, fail: (member: Member) => void): Promise<void> {
  const leader = await findLeader(t);
  const victim = members.find((member) => member !== leader)!;
  const groups: [string, Record<string, Scenario>, Partial<ClientOptions>][] = [
    ["fails over", failover, { discoverMembers: true }],
    ["times out without another member", timeouts, { discoverMembers: false }],
  ];
  const starts: [string, () => Promise<Check>][] = [];
  for (const [credential, credentials] of Object.entries(await allCredentials(t, leader))) {
    for (const [outcome, scenarios, options] of groups) {
      for (const [activity, scenario] of Object.entries(scenarios)) {
        const client = await open(t, { endpoints: victim.url, ...credentials, ...options });
        starts.push([`a client that has ${credential} and is ${activity} ${outcome}`, () => scenario(client)]);
      }
    }
  }
  const checks = await Promise.all(starts.map(([, start]) => start()));
  await sleep(IDLE_MS);
  fail(victim);
  await Promise.all(starts.map(([title], index) => t.test(title, checks[index] as () => Promise<void>)));
}

test("a member freezes", { concurrency: true }, (t) => testFailure(t, (member) => pause(t, [member])));

test("a member dies", { concurrency: true }, (t) => testFailure(t, ({ pid }) => process.kill(pid, "SIGKILL")));
