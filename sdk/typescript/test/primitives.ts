/** One use of each primitive together with its undo, which can be repeated without end. */

import assert from "node:assert/strict";
import { type Client, type ClientOptions, connect, type Stream } from "../src/index.ts";
import { POSITIONS_UNCHECKED_MAX } from "../src/topics.ts";
import { aborted, hold, take, unique, url } from "./support.ts";

export interface Setting {
  client: Client;
  /** Connect another client, which stays open. */
  open(options: Partial<ClientOptions>): Promise<Client>;
  /** For new connections, because verifying a password each time would be slow. */
  token: string;
  /** It never aborts, so a listener that is not removed stays. */
  signal: AbortSignal;
}

/** A use gets a name that is new each time. */
export interface Use {
  (name: string): Promise<unknown>;
  /** Empty a bounded cache that the uses fill, so that a census does not count its entries. */
  emptyCache?(): Promise<void>;
}

export interface Exercise {
  /** The methods that it is about, as `Type.method`. */
  covers: string[];
  /** Set if two uses must not overlap. */
  isSerial?: boolean;
  /** Open what all uses share and what stays open, and return one use. */
  prepare(setting: Setting): Use | Promise<Use>;
}

/** The methods that no exercise covers, with the reasons. */
export const NOT_REPEATED: Record<string, string> = {
  "StreamHandlers.item": "The caller implements it.",
  "StreamHandlers.ended": "The caller implements it.",
  "Connection._callUnasked": "It is internal; the exercises of sessions, locks and registrations call it.",
  "Connection._jumpOver": "It is internal, and only reads the list of database failovers.",
};

async function readAndClose(opening: Promise<Stream<unknown>>, cause: () => Promise<unknown>): Promise<void> {
  const stream = await opening;
  await cause();
  await take(stream, 1);
  stream.close();
}

const deleteTopic = ({ connection }: Client, topic: string) => connection.call("topics.delete", { topic });

/** A census stops the process, on a busy machine for longer than the default TTL. */
const ttlMs = 300_000;
let lastTtlMs = ttlMs;

export const EXERCISES: Record<string, Exercise> = {
  "a registration": {
    covers: ["Services.register", "Services.discover", "Registration.deregister"],
    prepare: ({ client: { services }, signal }) => async (name) => {
      const registration = await services.register(name, { tags: [name], ttlMs });
      assert.equal((await services.discover(name, { signal })).length, 1);
      await registration.deregister();
    },
  },
  "a registration that an operator removes": {
    covers: [],
    prepare: ({ client }) => async (service) => {
      const { instance, signal } = await client.services.register(service, { ttlMs });
      await client.connection.call("services.deregister", { service, instance });
      await aborted(signal);
    },
  },
  "the status of one registration": {
    covers: ["Registration.setStatus"],
    async prepare({ client }) {
      const registration = await client.services.register(unique(), { ttlMs });
      return (name) => registration.setStatus("warning", name);
    },
  },
  "a watch of a service": {
    covers: ["Services.watch", "Stream.close"],
    prepare: ({ client, signal }) => async (name) => {
      const watch = await client.services.watch(name, { signal });
      await take(watch, 1);
      watch.close();
    },
  },
  "new instances under one watch": {
    covers: [],
    async prepare({ client: { services } }) {
      const service = unique();
      const watch = await services.watch(service);
      await take(watch, 1);
      return async (instance) => {
        await (await services.register(service, { instance, ttlMs })).deregister();
        await take(watch, 2);
      };
    },
  },
  "a lock": {
    covers: ["Locks.request", "Locks.query", "Grant.throwIfLost", "Lock.extend"],
    prepare: ({ client: { locks }, signal }) => (name) =>
      locks.request(name, { signal, ttlMs }, async (lock) => {
        lock.throwIfLost();
        lock.extend(ttlMs);
        assert.equal((await locks.query(name, { signal })).holders.length, 1);
      }),
  },
  "waits for a lock that are granted, refused and aborted": {
    covers: [],
    prepare: ({ client, signal }) => async (name) => {
      const [{ locks }, controller] = [client, new AbortController()];
      const { release } = await hold(client, name, { ttlMs });
      const failing = locks.request(name, { signal, ttlMs, mode: "shared" }, () => Promise.reject(new RangeError()));
      const leaving = locks.request(name, { signal: controller.signal, ttlMs }, assert.fail);
      assert.equal(await locks.request(name, { ifAvailable: true, ttlMs }, (lock) => lock), null);
      controller.abort();
      await assert.rejects(leaving, { name: "AbortError" });
      await Promise.all([release(), assert.rejects(failing, RangeError)]);
    },
  },
  "a lock that is lost": {
    covers: [],
    prepare: ({ client: { locks, connection } }) => (name) => {
      const request = locks.request(name, { ttlMs }, async ({ signal }) => {
        await connection.call("locks.force_release", { name, reason: name });
        await aborted(signal);
      });
      return assert.rejects(request, { code: "lock_lost" });
    },
  },
  "a lock with a new TTL": {
    covers: [],
    prepare: ({ client }) => (name) => client.locks.request(name, { ttlMs: ++lastTtlMs }, () => {}),
  },
  "a term": {
    covers: ["Elections.campaign", "Elections.leader", "Elections.observe", "Leadership.proclaim"],
    prepare: ({ client: { elections }, signal }) => async (name) => {
      const changes = await elections.observe(name, { signal });
      await elections.campaign(name, { signal, ttlMs }, async (leadership) => {
        await leadership.proclaim(name, { signal });
        assert.equal((await elections.leader(name, { signal }))?.value, name);
      });
      for await (const { kind } of changes) if (kind === "proclaimed") break;
    },
  },
  "a run": {
    covers: ["Elections.run"],
    prepare: ({ client, signal }) => (name) => client.elections.run(name, { signal, ttlMs }, () => {}),
  },
  "a subscription": {
    covers: ["Topics.publish", "Topics.subscribe"],
    prepare: ({ client, signal }) => async (name) => {
      const { topics } = client;
      await readAndClose(topics.subscribe(name, { signal }), () => topics.publish(name, name, { id: name, signal }));
      await deleteTopic(client, name);
    },
  },
  "new topics under one wildcard subscription": {
    covers: [],
    async prepare({ open }) {
      const [client, root] = [await open({}), unique()];
      const subscription = await client.topics.subscribe(`${root}.>`);
      const use = async (name: string) => {
        await client.topics.publish(`${root}.${name}`, name);
        await take(subscription, 1);
        await deleteTopic(client, `${root}.${name}`);
      };
      // The subscription keeps a number of positions before it lists the topics to drop the deleted ones.
      let hasListed = false;
      const call = client.connection.call.bind(client.connection);
      client.connection.call = (op, ...rest) => {
        hasListed ||= op === "topics.list";
        return call(op, ...rest);
      };
      const emptyCache = async () => {
        hasListed = false;
        for (let count = 0; !hasListed && count < 2 * POSITIONS_UNCHECKED_MAX; count++) await use(unique());
      };
      return Object.assign(use, { emptyCache });
    },
  },
  "a key": {
    covers: ["KV.put", "KV.get", "KV.list", "KV.delete", "KV.watch"],
    prepare: ({ client: { kv }, signal }) => async (key) => {
      await readAndClose(kv.watch(key, { signal }), () => kv.put(key, key, { signal }));
      await assert.rejects(kv.put(key, key, { ifRevision: 0 }), { code: "conflict" });
      assert.deepEqual((await kv.list(key, { signal })).entries, [await kv.get(key, { signal })]);
      await kv.delete(key, { signal });
    },
  },
  "new keys under one watch, guarded by one lock": {
    covers: [],
    async prepare({ client }) {
      const [{ kv }, prefix] = [client, unique()];
      const watch = await kv.watch(prefix, { prefix: true });
      const { lock: guard } = await hold(client, prefix, { ttlMs });
      return async (name) => {
        await kv.put(prefix + name, name, { guard, signal: guard.signal });
        await kv.delete(prefix + name, { guard });
        await take(watch, 2);
      };
    },
  },
  "a session": {
    covers: ["Sessions.open", "Session.close"],
    prepare: ({ client }) => async (name) => {
      const session = await client.sessions.open({ metadata: { name }, ttlMs });
      await client.kv.put(name, name, { session });
      await session.close();
    },
  },
  "calls and streams that are refused or aborted": {
    covers: ["Connection.call"],
    prepare: ({ client: { connection, topics, kv }, signal }) => async (name) => {
      await assert.rejects(connection.call("topics.get", { topic: name }, { signal }), { code: "not_found" });
      await assert.rejects(topics.subscribe(`${name}..`, { signal }), { code: "invalid_request" });
      const controller = new AbortController();
      const calls = [kv.get(name, controller), kv.watch(name, controller)];
      controller.abort();
      await Promise.all(calls.map((call) => assert.rejects(call, { name: "AbortError" })));
    },
  },
  "a raw stream": {
    covers: ["Connection.stream", "StreamHandle.credit", "StreamHandle.cancel"],
    prepare: ({ client: { connection } }) => async (key) => {
      const { promise, resolve, reject } = Promise.withResolvers();
      const handle = connection.stream("watch.create", { key }, { opened: resolve, item: reject, ended: reject });
      await promise;
      handle.credit(1);
      handle.cancel();
    },
  },
  "a new connection of one client": {
    covers: ["reconnect", "login", "ready", "subscribe", "failOver"].map((method) => `Connection.${method}`),
    isSerial: true,
    async prepare({ open, token }) {
      // Both endpoints name the same member, so that the client has one to fail over to.
      const { connection, kv } = await open({ endpoints: [url, `${url}/`], token });
      await kv.watch(unique());
      const ways = [() => connection.reconnect(), () => connection.login({ token }), () => connection.failOver()];
      let count = 0;
      return async () => {
        const unsubscribe = connection.subscribe(() => {});
        await ways[count++ % ways.length]!();
        await connection.ready();
        unsubscribe();
      };
    },
  },
  "a client": {
    covers: ["Client.close", "Connection.close"],
    prepare: ({ token, signal }) => async (name) => {
      const client = await connect({ endpoints: url, token });
      await client.kv.watch(name, { signal });
      await client.services.register(name, { ttlMs });
      await client.close();
      client.connection.close();
    },
  },
};
