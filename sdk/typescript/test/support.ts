/** Clients of the members that pytest has started, and a proxy that breaks their connections. */

import assert from "node:assert/strict";
import { once } from "node:events";
import net from "node:net";
import type { TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { type Client, type ClientOptions, connect, type Lock, type Stream } from "../src/index.ts";
import { randomId } from "../src/platform.ts";

const POLL_MS = 10;

assert.ok(process.env.TEST_MEMBERS, "run these tests through pytest: tests/sdk/typescript");
export const members: { url: string; pid: number }[] = JSON.parse(process.env.TEST_MEMBERS);
export const url = members[0]!.url;

/** Return a name that no other test uses. */
export const unique = () => `t${randomId()}`;

/** Connect a client that is closed after the test. */
export async function open(t: TestContext, options: Partial<ClientOptions> = {}): Promise<Client> {
  const client = await connect({ endpoints: url, discoverMembers: false, ...options });
  t.after(() => client.close());
  return client;
}

/** Poll until a condition holds; the runner's timeout ends a wait in vain. */
export async function until(condition: () => unknown): Promise<void> {
  while (!(await condition())) await sleep(POLL_MS, undefined, { ref: false });
}

export async function aborted(signal: AbortSignal): Promise<void> {
  if (!signal.aborted) await once(signal, "abort");
}

/** Read a number of items, and leave the stream open. */
export async function take<T>(stream: Stream<T>, count: number): Promise<T[]> {
  const items: T[] = [];
  while (items.length < count) {
    const { done, value } = await stream.next();
    assert.ok(!done, "the stream has ended");
    items.push(value);
  }
  return items;
}

/** Take a lock, and keep it until `release` is called. */
export async function hold(client: Client, name: string, options = {}) {
  const granted = Promise.withResolvers<Lock>();
  const released = Promise.withResolvers<void>();
  const done = client.locks.request(name, options, (lock) => {
    granted.resolve(lock!);
    return released.promise;
  });
  done.catch(granted.reject);
  return { lock: await granted.promise, release: () => (released.resolve(), done) };
}

/** A TCP proxy in front of a member. */
export class Proxy {
  url = "";
  /** What it forwards: everything, only requests, or nothing. With `down` it refuses connections. */
  mode: "open" | "deaf" | "hanging" | "down" = "open";
  readonly #sockets = new Set<net.Socket>();

  static async start(t: TestContext, target = url): Promise<Proxy> {
    const proxy = new Proxy();
    const server = net.createServer({ allowHalfOpen: true }, (socket) => proxy.#accept(socket, new URL(target)));
    await once(server.listen(0, "127.0.0.1"), "listening");
    proxy.url = `http://127.0.0.1:${(server.address() as net.AddressInfo).port}`;
    t.after(() => {
      proxy.cut("down");
      server.close();
    });
    return proxy;
  }

  /** Break all connections, and continue in a mode. */
  cut(mode: Proxy["mode"] = "open"): void {
    this.mode = mode;
    for (const socket of this.#sockets) socket.destroy();
    this.#sockets.clear();
  }

  #accept(client: net.Socket, target: URL): void {
    if (this.mode === "down") return void client.destroy();
    const member = net.connect(Number(target.port), target.hostname);
    client.on("data", (data) => this.mode !== "hanging" && member.write(data));
    member.on("data", (data) => this.mode === "open" && client.write(data));
    for (const socket of [client, member]) {
      this.#sockets.add(socket.setNoDelay());
      socket.on("error", () => {});
      socket.on("close", () => this.mode !== "hanging" && [client, member].map((end) => end.end()));
    }
  }
}

/** Connect a client through a proxy of its own. */
export async function openProxied(t: TestContext, options: Partial<ClientOptions> = {}) {
  // Hooks run in the order of their registration, and the client closes quickly only while its proxy works.
  t.after(() => client.close());
  const proxy = await Proxy.start(t);
  const client = await open(t, { endpoints: proxy.url, ...options });
  return { proxy, client };
}
