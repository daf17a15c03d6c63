/** Token functions that are slow or fail, and revoked keys. Needs a member that requires a login. */

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { collectWarnings, login, open, openProxied, Proxy, take, unique, until } from "./support.ts";

/** Return a client that is logged in, and functions that create API keys and revoke all of them. */
async function openIssuer(t: TestContext) {
  const admin = await open(t);
  const keys: string[] = [];
  const issue = async () => {
    const { key, secret } = await admin.connection.call("api_keys.create", { user: login.user! });
    keys.push(key);
    return secret;
  };
  const revoke = () => Promise.all(keys.splice(0).map((key) => admin.connection.call("api_keys.revoke", { key })));
  return { admin, issue, revoke };
}

test("a refused token is renewed without the periodic timer, which a hidden tab delays", async (t) => {
  const [{ admin, issue, revoke }, name] = [await openIssuer(t), unique()];
  t.mock.method(globalThis, "setInterval", () => undefined);
  let calls = 0;
  const client = await open(t, { token: () => (calls++, issue()) });
  const subscription = await client.topics.subscribe(name);
  await revoke();
  await until(() => calls > 1);
  await admin.topics.publish(name, "after");
  assert.equal((await take(subscription, 1))[0]?.payload, "after");
});

const FAILURES = { "returns a stale token": (stale: string) => stale, "returns nothing": () => "", throws: () => assert.fail() };

for (const [title, failure] of Object.entries(FAILURES)) {
  test(`a subscription survives a token function that ${title} once, while connected or reconnecting`, async (t) => {
    const [{ admin, issue, revoke }, name] = [await openIssuer(t), unique()];
    let [last, failsNext] = ["", false];
    const token = async () => {
      if (!failsNext) return (last = await issue());
      failsNext = false;
      return failure(last);
    };
    const { client, proxy } = await openProxied(t, { token });
    const subscription = await client.topics.subscribe(name);
    for (const reconnects of [true, false, true]) {
      failsNext = true;
      if (reconnects) proxy.cut("down");
      await revoke();
      proxy.mode = "open";
      await until(() => !failsNext);
      const { sequence } = await admin.topics.publish(name, "");
      assert.equal((await take(subscription, 1))[0]?.sequence, sequence);
    }
  });
}

test("a lock that is lost for lack of a token names the token function", async (t) => {
  const { issue, revoke } = await openIssuer(t);
  let isDown = false;
  const client = await open(t, { token: () => (isDown ? assert.fail() : issue()) });
  const holding = client.locks.request(unique(), { ttlMs: 4000 }, async ({ signal }) => {
    isDown = true;
    await revoke();
    await until(() => signal.aborted);
  });
  await assert.rejects(holding, { code: "lock_lost", message: /token function/ });
  isDown = false;
  await client.kv.put(unique(), "recovered");
});

test("a token function that is always wrong is refused", async (t) => {
  await assert.rejects(open(t, { token: () => "wrong" }), { code: "unauthenticated" });
});

for (const arrival of ["between two sockets", "on the next socket"]) {
  test(`a token that outlasts its socket is used if it arrives ${arrival}`, async (t) => {
    const [{ issue }, proxy] = [await openIssuer(t), await Proxy.start(t)];
    const calls: ((token: string) => void)[] = [];
    const token = () => new Promise<string>((resolve) => calls.push(resolve));
    const { connection } = await open(t, { endpoints: proxy.url, token, connectTimeoutMs: 0 });
    await until(() => calls.length);
    await assert.rejects(connection.ready(0), { code: "connect_failed", message: /^the token function/ });
    proxy.cut(arrival === "between two sockets" ? "down" : "open");
    await until(() => (proxy.mode === "down" ? connection.error : calls.length > 1));
    calls[0]!(await issue());
    proxy.mode = "open";
    await connection.ready();
  });
}

test("an instance whose key is revoked warns once, and returns after a new login", async (t) => {
  const [{ issue, revoke }, name, warnings] = [await openIssuer(t), unique(), collectWarnings(t)];
  const { services, connection } = await open(t, { token: await issue() });
  const codes: string[] = [];
  const registration = await services.register(name, { ttlMs: 2000 });
  await services.register(unique(), { ttlMs: 2000, onError: ({ code }) => codes.push(code) });
  await revoke();
  await until(() => codes.length >= 2);
  assert.deepEqual([codes[0], registration.registered, warnings.length], ["unauthenticated", false, 1]);
  assert.match(warnings[0]!, new RegExp(`${name}/${registration.instance}`));
  await connection.login({ token: await issue() });
  await until(() => registration.registered);
});
