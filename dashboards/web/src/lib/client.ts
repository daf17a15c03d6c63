/**
 * A client of the coordinator's WebSocket: calls, streams, and failover to another member.
 *
 * A message to a member is `[floor, [[id, [operation, field, ...]], ...]]`, a message from it is
 * `[[cluster, member, term, revision, members, clock, leaderless], [item, ...]]`. Request ids increase
 * for the life of the client. A write that was in flight when the connection broke is resent with the same id,
 * so it is applied exactly once.
 *
 * A member without a leader still serves reads from its own state. Meanwhile the client probes the other
 * members for one that has a leader.
 */

import { decodeAnswer, encodeRequest, hasField } from "./codec";
import type { Calls, HelloResult, Id, LoginResult, Streams } from "./protocol";

const SUBPROTOCOL = "coordinator.v1.json";
const BACKOFF_MIN_MS = 200;
const BACKOFF_MAX_MS = 5_000;
const PING_MS = 2_000;
const SILENCE_MS = 6_000;
const HELLO_TIMEOUT_MS = 4_000;
const PROBE_INTERVAL_MS = 3_000;
/** If a member rejects our credentials this soon after the hello, reconnecting will not help. */
const REAUTHENTICATE_AFTER_MS = 1_000;
const RESULT = 0;
const FAILURE = 1;
const STREAM = 2;
const CLOSING = 3;
const NO_ID = "0000000000000000";
/** Feature of the hello: this client accepts being served by a member without a leader. */
const ALONE = "alone";

/** A request was refused; `code` is stable, see docs/errors.md. */
export class Refusal extends Error {
  constructor(
    readonly code: string,
    message: string,
    readonly details: Record<string, unknown> = {},
  ) {
    super(message);
  }
}

/** The header of a message: the member that sent it, and that member's position. */
export interface Header {
  cluster: Id;
  member: Id;
  term: number;
  revision: number;
  /** For how long the member has had no leader, in milliseconds; 0 if it has one. */
  leaderlessMs: number;
}

export interface Handlers {
  /** The hello has succeeded: streams may be opened. */
  connected(hello: HelloResult): void;
  /** The connection is lost, and every stream with it. The client is reconnecting. */
  disconnected(reason: string): void;
  /** The member requires a login; call `connect` once there are credentials. */
  unauthenticated(reason: string): void;
  /** A message has arrived. */
  seen(header: Header): void;
}

interface Call {
  operation: string;
  request: object;
  body: unknown[];
  /** False for calls that belong to the current connection, such as the hello and pings. */
  survivesReconnect: boolean;
  isSent: boolean;
  resolve(value: unknown): void;
  reject(error: Error): void;
}

interface OpenStream {
  operation: string;
  item(value: unknown): void;
  ended(error: Refusal): void;
}

/** An open stream. */
export interface Stream {
  /** Let the member send that many more items. */
  credit(amount: number): void;
  /** Close the stream. */
  cancel(): void;
}

function connectTo(endpoint: string | undefined): WebSocket {
  // An http: address becomes ws:, https: becomes wss:.
  const url = new URL("/v1/ws", endpoint);
  return new WebSocket(url.href.replace(/^http/, "ws"), SUBPROTOCOL);
}

export class Client {
  /** The hello of the member that we are connected to; null while disconnected. */
  hello: HelloResult | null = null;
  #endpoints: string[];
  #endpointIndex = 0;
  #socket: WebSocket | null = null;
  #client: Id = NO_ID;
  #cluster: Id = NO_ID;
  #nextId = 1;
  #pending = new Map<number, Call>();
  #streams = new Map<number, OpenStream>();
  #queue: [number, unknown[]][] = [];
  #failures = 0;
  #timer = 0;
  #heardAt = 0;
  #greetedAt = 0;
  #reason = "";
  #password: { user: string; password: string } | null = null;
  #token = "";
  #leaderlessMs = 0;
  #probe: WebSocket | null = null;
  #probedAt = 0;

  /**
   * @param endpoints The URLs of members; more are learned from the first that answers.
   * @param agent The name that this client reports to the cluster.
   */
  constructor(
    endpoints: string[],
    private readonly agent: string,
    private readonly handlers: Handlers,
  ) {
    this.#endpoints = endpoints;
    setInterval(() => this.#checkAlive(), PING_MS);
  }

  /** The members' URLs, in the order in which they are tried. */
  get endpoints(): readonly string[] {
    return this.#endpoints;
  }

  /** Replace the endpoints with the members' URLs, keeping the current one. */
  setEndpoints(urls: string[]): void {
    const current = this.#endpoints[this.#endpointIndex];
    const endpoints = [...new Set(urls.map((url) => url.replace(/\/+$/, "")))];
    if (!endpoints.length || endpoints.join() === this.#endpoints.join()) return;
    if (current && !endpoints.includes(current)) endpoints.unshift(current);
    this.#endpoints = endpoints;
    this.#endpointIndex = Math.max(0, endpoints.indexOf(current ?? ""));
  }

  /** Connect; log in with the password if one is given, otherwise the cookie identifies the user. */
  connect(password: { user: string; password: string } | null = null): void {
    if (password) this.#password = password;
    clearTimeout(this.#timer);
    this.#timer = 0;
    const socket = connectTo(this.#endpoints[this.#endpointIndex]);
    this.#socket = socket;
    this.#reason = "";
    this.#heardAt = Date.now();
    socket.onopen = () => void this.#greet(socket);
    socket.onmessage = (message) => this.#receive(socket, message.data as string);
    socket.onclose = (event) => this.#lost(socket, this.#reason || event.reason || "no answer");
    setTimeout(() => {
      if (socket === this.#socket && !this.hello && !this.#reason) this.#drop("no answer");
    }, HELLO_TIMEOUT_MS);
  }

  /** Skip the backoff delay, if a reconnect is scheduled. */
  skipBackoff(): void {
    if (this.#timer) this.connect();
  }

  /**
   * Reconnect to the same member, with the current cookie. Streams end, and may be reopened after
   * `connected`; pending calls are answered on the new connection.
   */
  reconnect(): void {
    const socket = this.#socket;
    if (!socket || !this.hello) return;
    this.#resetConnection("connecting anew");
    socket.close();
    this.connect();
  }

  /** Call an operation. If the connection breaks before the answer, the call is resent on the next one. */
  call<K extends keyof Calls>(operation: K, request: Calls[K][0]): Promise<Calls[K][1]> {
    return this.#request(operation, request, true) as Promise<Calls[K][1]>;
  }

  /** Open a stream. It ends with the connection at the latest. */
  open<K extends keyof Streams>(
    operation: K,
    request: Streams[K][0],
    item: (value: Streams[K][1]) => void,
    ended: (error: Refusal) => void,
  ): Stream {
    const body = encodeRequest(operation, request);
    const id = this.#nextId++;
    this.#streams.set(id, { operation, item: item as (value: unknown) => void, ended });
    if (this.hello) this.#send(id, body);
    else queueMicrotask(() => this.#endStream(id, new Refusal("closed", "not connected")));
    return {
      credit: (amount) => {
        if (this.#streams.has(id)) this.#send(this.#nextId++, ["stream.credit", id, amount]);
      },
      cancel: () => {
        if (this.#streams.delete(id) && this.hello) {
          this.#send(this.#nextId++, ["stream.cancel", id]);
        }
      },
    };
  }

  #request(operation: string, request: object, survivesReconnect: boolean): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const body = this.#encode(operation, request);
      const id = this.#nextId++;
      this.#pending.set(id, {
        operation,
        request,
        body,
        survivesReconnect,
        isSent: this.hello !== null,
        resolve,
        reject,
      });
      if (this.hello || !survivesReconnect) this.#send(id, body);
    });
  }

  /** Without a leader only the member's own state can be read. */
  #encode(operation: string, request: object): unknown[] {
    const isLocalRead = this.#leaderlessMs > 0 && hasField(operation, "serializable");
    return encodeRequest(operation, isLocalRead ? { ...request, serializable: true } : request);
  }

  async #greet(socket: WebSocket): Promise<void> {
    try {
      await this.#authenticate();
      const hello = (await this.#request(
        "hello",
        { client: this.#client, cluster: this.#cluster, agent: this.agent, features: [ALONE] },
        false,
      )) as HelloResult;
      if (socket !== this.#socket) return;
      this.#client = hello.client;
      this.#cluster = hello.cluster;
      this.#failures = 0;
      this.#greetedAt = Date.now();
      this.hello = hello;
      this.setEndpoints(hello.endpoints.length ? hello.endpoints : [...this.#endpoints]);
      if (hello.leaderless_ms) this.#resendWithoutLeader();
      else this.#resendPending(hello.resumed);
      this.handlers.connected(hello);
    } catch (error) {
      if (socket !== this.#socket) return;
      const code = error instanceof Refusal ? error.code : "";
      this.#reason = (error as Error).message;
      if (code === "cluster_mismatch") this.#client = this.#cluster = NO_ID;
      if (code === "unauthenticated" || code === "invalid_token") {
        this.#socket = null;
        socket.close();
        this.#token = "";
        this.handlers.unauthenticated(this.#reason);
      } else socket.close();
    }
  }

  async #authenticate(): Promise<void> {
    if (this.#password) {
      const password = this.#password;
      this.#password = null;
      const { token } = (await this.#request("auth.login", password, false)) as LoginResult;
      this.#token = token;
    } else if (this.#token) {
      await this.#request("auth.reauthenticate", { token: this.#token }, false);
    }
  }

  /**
   * Send the pending calls with their original ids. If the cluster has forgotten this client, it can't
   * detect duplicates: then calls that were sent before fail with `outcome_unknown`.
   */
  #resendPending(isResumed: boolean): void {
    for (const [id, call] of [...this.#pending]) {
      if (!call.survivesReconnect) continue;
      if (call.isSent && !isResumed) {
        this.#pending.delete(id);
        call.reject(new Refusal("outcome_unknown", "the connection broke before the answer came"));
        continue;
      }
      call.isSent = true;
      this.#send(id, call.body);
    }
  }

  /** Without a leader, send reads and unsent calls; writes that may have been applied stay pending. */
  #resendWithoutLeader(): void {
    for (const [id, call] of this.#pending) {
      if (!call.survivesReconnect || !(hasField(call.operation, "serializable") || !call.isSent)) continue;
      call.isSent = true;
      this.#send(id, this.#encode(call.operation, call.request));
    }
  }

  #send(id: number, body: unknown[]): void {
    if (this.#queue.length === 0) queueMicrotask(() => this.#flush());
    this.#queue.push([id, body]);
  }

  #flush(): void {
    const requests = this.#queue;
    this.#queue = [];
    if (this.#socket?.readyState !== WebSocket.OPEN) return;
    let floor = this.#nextId;
    for (const id of this.#pending.keys()) floor = Math.min(floor, id);
    this.#socket.send(JSON.stringify([floor, requests]));
  }

  #receive(socket: WebSocket, text: string): void {
    if (socket !== this.#socket) return;
    this.#heardAt = Date.now();
    const [header, items] = JSON.parse(text) as [[Id, Id, ...number[]], unknown[][]];
    const [cluster, member, term = 0, revision = 0, , , leaderlessMs = 0] = header;
    this.#leaderlessMs = leaderlessMs;
    this.handlers.seen({ cluster, member, term, revision, leaderlessMs });
    for (const item of items) this.#handleItem(item);
    if (leaderlessMs) this.#probeForLeader();
    // The hello was made without a leader: repeat it, so that the cluster knows us before the next write.
    else if (this.hello?.leaderless_ms) this.reconnect();
  }

  /** Probe another member now and then, and move there if it has a leader. */
  #probeForLeader(): void {
    const now = Date.now();
    if (this.#probe || this.#endpoints.length < 2 || now - this.#probedAt < PROBE_INTERVAL_MS) return;
    this.#probedAt = now;
    const count = this.#endpoints.length;
    const at = (this.#endpointIndex + 1 + (Math.floor(now / PROBE_INTERVAL_MS) % (count - 1))) % count;
    const socket = connectTo(this.#endpoints[at]);
    this.#probe = socket;
    const giveUp = setTimeout(() => socket.close(), HELLO_TIMEOUT_MS);
    socket.onopen = () => {
      socket.send(JSON.stringify([0, [[1, encodeRequest("hello", { agent: this.agent })]]]));
    };
    socket.onmessage = (message) => {
      const [, items] = JSON.parse(message.data as string) as [unknown, unknown[][]];
      socket.close();
      // A member without a leader refuses this hello. If it asks for a login, we log in after moving.
      const isServing = items.some((item) => item[0] === RESULT || item[2] === "unauthenticated");
      if (!isServing || !this.#leaderlessMs) return;
      this.#endpointIndex = at;
      this.reconnect();
    };
    socket.onclose = () => {
      clearTimeout(giveUp);
      this.#probe = null;
    };
  }

  #handleItem(item: unknown[]): void {
    if (item[0] === RESULT) {
      const id = item[1] as number;
      const call = this.#pending.get(id);
      this.#pending.delete(id);
      call?.resolve(decodeAnswer(call.operation, item[3]));
    } else if (item[0] === FAILURE) {
      const [, id, code, message, details] = item as [number, number, string, string, object];
      const error = new Refusal(code, message, { ...details });
      const call = this.#pending.get(id);
      this.#pending.delete(id);
      if (call) call.reject(error);
      else this.#endStream(id, error);
      // Our credentials have expired: the next connection uses a newer cookie, or asks for a login.
      if (code === "unauthenticated" && Date.now() - this.#greetedAt > REAUTHENTICATE_AFTER_MS) this.reconnect();
    } else if (item[0] === STREAM) {
      for (const id of item[1] as number[]) {
        const open = this.#streams.get(id);
        open?.item(decodeAnswer(open.operation, item[2]));
      }
    } else if (item[0] === CLOSING) {
      this.#reason = item[2] as string;
    }
  }

  #endStream(id: number, error: Refusal): void {
    const open = this.#streams.get(id);
    this.#streams.delete(id);
    open?.ended(error);
  }

  /** Ping the member, and drop the connection if it has been silent for too long. */
  #checkAlive(): void {
    if (!this.hello) return;
    if (Date.now() - this.#heardAt > SILENCE_MS) this.#drop("the member is silent");
    else this.#request("ping", {}, false).catch(() => undefined);
  }

  #drop(reason: string): void {
    const socket = this.#socket;
    this.#reason = reason;
    socket?.close();
    if (socket) this.#lost(socket, reason);
  }

  #lost(socket: WebSocket, reason: string): void {
    if (socket !== this.#socket) return;
    const wasGreeted = this.hello !== null;
    this.#resetConnection(reason);
    // Try each other member at once; after a full round, retry with exponential backoff.
    this.#endpointIndex = (this.#endpointIndex + 1) % this.#endpoints.length;
    const round = Math.floor(++this.#failures / this.#endpoints.length);
    const isFirstRound = this.#failures < this.#endpoints.length;
    const longest = Math.min(BACKOFF_MAX_MS, BACKOFF_MIN_MS * 2 ** round);
    const pause = isFirstRound ? 0 : longest * (0.5 + Math.random() / 2);
    this.#timer = window.setTimeout(() => this.connect(), pause);
    if (wasGreeted || this.#failures === 1) this.handlers.disconnected(reason);
  }

  /** Discard the connection's state: end all streams, and reject the calls that belong to it. */
  #resetConnection(reason: string): void {
    this.#socket = null;
    this.hello = null;
    this.#queue = [];
    const error = new Refusal("closed", reason);
    for (const [id, call] of [...this.#pending]) {
      if (call.survivesReconnect) continue;
      this.#pending.delete(id);
      call.reject(error);
    }
    const streams = [...this.#streams.values()];
    this.#streams.clear();
    for (const open of streams) open.ended(error);
  }
}
