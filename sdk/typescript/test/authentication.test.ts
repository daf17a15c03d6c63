/** Needs a member of its own whose tokens are short-lived, and turns its authentication on. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, CoordinatorError } from "../src/index.ts";
import { aborted, hold, open, take, unique, until, url } from "./support.ts";

const ROOT = { user: "root", password: "correct horse battery" };

test("a client with a password goes on when authentication is turned on", async (t) => {
  const [client, key] = [await open(t, ROOT), unique()];
  const watch = await client.kv.watch(key);
  await client.connection.call("auth.init", { password: ROOT.password });
  await client.kv.put(key, "x");
  assert.equal((await take(watch, 1))[0]?.value, "x");
});

test("missing and wrong credentials are refused", async () => {
  for (const credentials of [{}, { token: "wrong" }, { ...ROOT, password: "wrong" }]) {
    await assert.rejects(connect({ endpoints: url, ...credentials }), { code: "unauthenticated" });
  }
});

test("a token that is revoked is replaced, and calls and streams go on", async (t) => {
  const [root, key] = [await open(t, ROOT), unique()];
  const user = { user: "alice", password: "the first password" };
  await root.connection.call("users.add", user);
  await root.connection.call("users.grant_role", { user: user.user, role: "root" });
  const token = async () => {
    // A renewal may outlast the test, which would then never close this client.
    const issuer = await connect({ endpoints: url, discoverMembers: false, ...user });
    return (await issuer.connection.call("auth.login", user).finally(() => issuer.close())).token;
  };
  const client = await open(t, { token });
  const watch = await client.kv.watch(key);
  user.password = "the second password";
  await root.connection.call("users.change_password", user);
  await client.kv.put(key, "x");
  assert.equal((await take(watch, 1))[0]?.version, 1);
});

test("tokens are renewed on the same connection, which outlives them", async (t) => {
  const [withPassword, issuer] = [await open(t, ROOT), await open(t, ROOT)];
  const expiries: number[] = [];
  const token = async () => {
    const login = await issuer.connection.call("auth.login", ROOT);
    expiries.push(login.expires_ms);
    return login.token;
  };
  const clients = [withPassword, await open(t, { token })];
  const hellos = clients.map(({ connection }) => connection.hello);
  const holders = await Promise.all(clients.map((client) => hold(client, unique())));
  await until(() => Date.now() > expiries[0]!);
  assert.ok(expiries.length > 1);
  for (const [index, client] of clients.entries()) {
    assert.ok((await client.connection.call("auth.whoami", {})).expires_ms > expiries[0]!);
    assert.equal(client.connection.hello, hellos[index]);
    await holders[index]!.release();
  }
});

test("a token function that hangs is called again, on the same connection", async (t) => {
  const issuer = await open(t, ROOT);
  let calls = 0;
  const token = async () => {
    if (++calls === 2) await new Promise(() => {});
    return (await issuer.connection.call("auth.login", ROOT)).token;
  };
  const client = await open(t, { token });
  const { hello } = client.connection;
  await until(() => calls > 2);
  await client.kv.put(unique(), "x");
  assert.equal(client.connection.hello, hello);
});

test("a lock is released after its permission is revoked, and the client's other holdings go on", async (t) => {
  const [root, name, other] = [await open(t, ROOT), unique(), unique()];
  const user = { user: "bob", password: "another password" };
  const permit = (action: string, on: string) => ({ role: "bob", domain: { action, namespace: "*", name: on } });
  await root.connection.call("users.add", user);
  await root.connection.call("roles.add", { role: "bob" });
  await root.connection.call("users.grant_role", { user: "bob", role: "bob" });
  const revoked = permit("lock:acquire", name);
  for (const grant of [revoked, permit("lock:acquire", other), permit("session:open", "*"), permit("service:*", "*")]) {
    await root.connection.call("roles.grant", grant);
  }
  const client = await open(t, user);
  const [holder, registration] = [await hold(client, other), await client.services.register(name)];
  const request = client.locks.request(name, async () => {
    await root.connection.call("roles.revoke", revoked);
    throw new RangeError("the callback's own");
  });
  await assert.rejects(request, RangeError);
  await holder.release();
  await root.locks.request(name, () => {});
  await until(() => registration.registered);
  assert.equal((await root.services.discover(name)).length, 1);
});

test("after a key is replaced late, a holder and a registration still learn of their end", async (t) => {
  const [root, name] = [await open(t, ROOT), unique()];
  const createKey = () => root.connection.call("api_keys.create", { user: ROOT.user });
  let key = await createKey();
  const client = await open(t, { token: () => key.secret });
  const { lock, release } = await hold(client, name, { ttlMs: 600_000 });
  let refusals = 0;
  const stream = client.connection.stream.bind(client.connection);
  client.connection.stream = (op, params, handlers, options) => {
    const ended = (error: CoordinatorError) => {
      if (op === "services.watch") refusals++;
      handlers.ended(error);
    };
    return stream(op, params, { ...handlers, ended }, options);
  };
  const registration = await client.services.register(name, { ttlMs: 600_000 });
  await client.kv.get(name);
  await root.connection.call("api_keys.revoke", { key: key.key });
  await until(() => refusals >= 2); // The watch has ended, and so has the first attempt to resume it.
  key = await createKey();
  await root.connection.call("locks.force_release", { name, reason: "stuck" });
  await root.connection.call("services.deregister", { service: name, instance: registration.instance });
  await Promise.all([aborted(lock.signal), aborted(registration.signal)]);
  await assert.rejects(release(), { code: "lock_lost" });
});
