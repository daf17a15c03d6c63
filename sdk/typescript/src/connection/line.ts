/** A socket to one member, with the requests that precede its use: the credential and the greeting. */

import { CoordinatorError, ignore } from "../errors.ts";
import type { WebSocketFactory } from "../platform.ts";
import { after, type Timer } from "../time.ts";
import type { Header, Operation, Params, Result, ServerMessage } from "./messages.ts";
import { Socket } from "./socket.ts";

/** How long a member gets for the handshake, and again for the greeting. A proxy may lose one connection. */
export const GREETING_MS = 20_000;

interface Waiter {
  resolve(result: never): void;
  reject(error: unknown): void;
}

export class Line {
  readonly endpoint: string;
  /** Resolves when the handshake and any check of the cluster are done, and rejects if the line is closed first. */
  readonly opened: Promise<void>;
  socket: Socket | undefined;
  /** Whether the handshake is done. */
  isOpen = false;
  /** The header of the last message. */
  header: Header | undefined;
  /** Why the line is closed; undefined while it is open. */
  error: CoordinatorError | undefined;
  onMessage: (message: ServerMessage) => void = ignore;
  /** Called when the line fails, but not after `close`. */
  onFailure: (error: CoordinatorError) => void = ignore;
  readonly #takeId: () => number;
  /** By request id; the handshake has the id 0. */
  readonly #waiters = new Map<number, Waiter>();
  readonly #timers = new Set<Timer>();
  /** Undefined once the endpoint is trusted. */
  #expectedCluster: string | undefined;

  /** With `cluster`, the line opens only after the endpoint has shown that it belongs to that cluster. */
  constructor(endpoint: string, takeId: () => number, createWebSocket?: WebSocketFactory, cluster?: string) {
    this.endpoint = endpoint;
    this.#takeId = takeId;
    this.#expectedCluster = cluster;
    this.opened = new Promise((resolve, reject) => {
      this.#waiters.set(0, { resolve, reject });
      try {
        this.socket = new Socket(endpoint, createWebSocket, {
          // Every member refuses this greeting at once. It names no cluster, so the answer cannot be an echo.
          opened: () => (cluster === undefined ? resolve() : void this.ask("hello", { version: 0 }).catch(ignore)),
          received: (message) => this.#receive(message),
          closed: (reason) => this.fail(lost(`${endpoint}: ${reason}`)),
        });
      } catch (error) {
        // A browser refuses some URLs outright.
        queueMicrotask(() => this.fail(lost(`${endpoint}: ${String(error)}`)));
      }
    });
    this.opened.then(() => (this.isOpen = true), ignore);
  }

  /** Run `exchange` once the line is open. The line fails unless each is done within `GREETING_MS`. */
  async greet<T>(exchange: () => Promise<T>): Promise<T> {
    await this.#inTime(() => this.opened);
    return this.#inTime(exchange);
  }

  async #inTime<T>(step: () => Promise<T>): Promise<T> {
    const timer = after(GREETING_MS, () => this.fail(silence(this.endpoint, GREETING_MS)));
    this.#timers.add(timer);
    try {
      return await step();
    } finally {
      clearTimeout(timer);
      this.#timers.delete(timer);
    }
  }

  /** Send a request on the open line, and return its result. */
  ask<K extends Operation>(op: K, params: Params<K>): Promise<Result<K>> {
    return new Promise((resolve, reject) => {
      if (this.error) throw this.error;
      const id = this.#takeId();
      this.#waiters.set(id, { resolve, reject });
      this.socket?.send(JSON.stringify({ id, op, params, floor: 0 }));
    });
  }

  fail(error: CoordinatorError): void {
    if (this.error) return;
    this.close(error);
    this.onFailure(error);
  }

  close(error = lost("the connection was lost")): void {
    if (this.error) return;
    this.error = error;
    this.socket?.close();
    for (const timer of this.#timers) clearTimeout(timer);
    for (const { reject } of this.#waiters.values()) reject(error);
  }

  #checkCluster(cluster: string): void {
    if (/^0+$/.test(cluster)) return this.fail(lost(`${this.endpoint} has not joined a cluster yet`));
    if (cluster !== this.#expectedCluster) {
      const message = `${this.endpoint} belongs to cluster ${cluster}, but this client belongs to ${this.#expectedCluster}`;
      return this.fail(new CoordinatorError("cluster_mismatch", message, { cluster }));
    }
    this.#expectedCluster = undefined;
    this.#waiters.get(0)?.resolve(undefined as never);
  }

  #receive(message: ServerMessage): void {
    if (this.#expectedCluster !== undefined) return this.#checkCluster(message.header.cluster);
    this.header = message.header;
    this.onMessage(message);
    if (message.type !== "result" && message.type !== "error") return;
    if (message.type === "error" && message.id === null) {
      return this.fail(lost(`${this.endpoint} rejected a message: ${message.error.message}`));
    }
    const waiter = this.#waiters.get(message.id ?? 0);
    if (!waiter) return;
    this.#waiters.delete(message.id ?? 0);
    if (message.type === "result") waiter.resolve(message.result as never);
    else waiter.reject(new CoordinatorError(message.error.code, message.error.message, message.error.details));
  }
}

export function lost(message: string): CoordinatorError {
  return new CoordinatorError("connection_lost", message);
}

export function silence(endpoint: string, ms: number): CoordinatorError {
  return lost(`${endpoint} did not respond within ${ms} ms`);
}
