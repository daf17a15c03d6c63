/**
 * The client's connections to other members while it is connected: for failover, spreading, and finding a leader.
 *
 * A fleet's TLS handshakes do not fit into one TTL. So a client that has run for a while opens a *standby* to
 * another member, which only needs a greeting to become its connection. Only a member with a leader accepts one.
 * The cluster also reports silent members on it, so that the client need not wait for its own timeouts.
 *
 * Each client ranks its endpoints at random, starts with the best, and keeps the standby at the best one that it is
 * not using. If that ranks above the current endpoint, the client moves there, so a restarted member gets its
 * clients back. Before its first standby, it puts the endpoints of other zones last.
 */

import { hasCode, ignore } from "../errors.ts";
import { hasOrigin } from "../platform.ts";
import { backoff, now } from "../time.ts";
import { Distances } from "./distances.ts";
import type { Endpoints } from "./endpoints.ts";
import type { Line } from "./line.ts";
import type { Result } from "./messages.ts";

export type Spread = "given" | "all" | "none";

/** When a new client opens its first standby, unless its member falls silent earlier. */
export const FIRST_MS = [10_000, 25_000] as const;
/** When it opens a later one, so that a fleet's handshakes are spread out. */
const NEXT_MS = [3000, 10_000] as const;
/** What each failure to reach the best endpoint adds to the pause before the next try. */
const RETRY_STEP_MS = 5000;
/** The longest pause before the client confirms its standby, or looks for a better one. */
const CHECK_MS = 60_000;
/** How long a client of a small cluster waits for a lost member, before it opens a worse standby. */
export const RESTART_MS = 60_000;
/** Such a cluster would not survive a second failure, so a standby is of no use meanwhile. */
const SMALL_CLUSTER_ENDPOINTS = 3;
/** How long a move holds back new calls, while it waits for those in flight. */
const QUIET_MS = 200;
/** How long a member gets to find a leader before others are asked. */
const ELECTION_MS = 500;
/** How long a client with a standby asks only that, so that an ordinary election causes no handshakes. */
const LONG_ELECTION_MS = 5000;
/** The backoff at a load balancer skips its shortest pauses, because each question there costs a handshake. */
const BALANCER_BACKOFF_STEPS = 3;

export const STANDBY_FEATURES = ["standby", "silent_members"];

/** What `Standby` needs of the connection that it works for. */
interface Host {
  shortestTtlMs(): number;
  open(endpoint: string): Line;
  cluster(): string;
  /** The cached token. Nothing else is presented, so that a standby never causes a failed login. */
  token(): string | undefined;
  /** Whether the client has a token or a password. A certificate is part of every handshake. */
  canLogIn(): boolean;
  /** Whether the client can change its member without losing an item of a stream. */
  mayMove(): boolean;
  moveTo(endpoint: string): void;
  /** Test the current member at once, because the cluster reports it as silent. */
  suspect(): void;
}

export class Standby {
  readonly #endpoints: Endpoints;
  readonly #spread: Spread;
  readonly #host: Host;
  /** The last line that a member has accepted as a standby; it may have failed since. */
  #line: Line | undefined;
  /** The lines that no member has accepted yet, by endpoint. */
  readonly #probes = new Map<string, Line>();
  /** Until when each recently lost member is expected back. */
  #awaitedUntil = new Map<string, number>();
  /** When each endpoint is next asked for a leader. */
  readonly #search = new Map<string, { at: number; failures: number }>();
  /** The answer to the greeting of the client's connection; undefined without one. */
  #hello: Result<"hello"> | undefined;
  /** The endpoints that lead to the current member, or to one without standbys. */
  #unsuitable = new Set<string | undefined>();
  /** The random part of each rank. Only the endpoints over which the client spreads draw less than 1. */
  #ranks = new Map<string, number>();
  readonly #distances = new Distances();
  readonly #firstAt = now() + between(FIRST_MS);
  /** When the standby is next looked after; infinite while that is in progress. */
  #dueAt = Infinity;
  #misses = 0;
  #moveUntil = 0;

  constructor(endpoints: Endpoints, spread: Spread, host: Host) {
    this.#endpoints = endpoints;
    this.#spread = spread;
    this.#host = host;
    endpoints.current = this.#ranking()[0] ?? endpoints.current;
  }

  /** Where the standby leads; undefined without one. */
  get endpoint(): string | undefined {
    return this.#line?.error ? undefined : this.#line?.endpoint;
  }

  /** Where a standby is being opened; undefined if none is. */
  get openingEndpoint(): string | undefined {
    return [...this.#probes.values()].find((line) => !line.error)?.endpoint;
  }

  /** Where the standby belongs; undefined if there is no other endpoint. */
  get bestOther(): string | undefined {
    return this.#ranking().find((endpoint) => endpoint !== this.#endpoints.current);
  }

  /** Where the client should move once its calls in flight are answered; undefined if it should stay. */
  get destination(): string | undefined {
    return this.#moveUntil && now() < this.#moveUntil && this.#host.mayMove() ? this.endpoint : undefined;
  }

  /** Whether the client is too new for a standby, and knows another member. */
  get canCompare(): boolean {
    return now() < this.#firstAt && this.#others().length > 0;
  }

  /** Ask the endpoint whose turn it is for a standby; resolve with whether another member has granted one. */
  async askAnother(turn: number): Promise<boolean> {
    const { given, current } = this.#endpoints;
    // A firewall may hide the learned endpoints, and a balancer may choose the same member.
    const order = (one: string) => (one === this.endpoint ? 0 : one === current ? 2 : given.includes(one) ? 1 : 3);
    const others = this.#others().sort((a, b) => order(a) - order(b));
    const endpoint = others[turn % others.length] ?? current;
    return (await this.#ask(endpoint)) && endpoint === this.endpoint;
  }

  /** Hand the standby, or a line that is still opening, to an attempt to connect to the same endpoint. */
  promote(endpoint: string): Line | undefined {
    const line = this.#lineTo(endpoint);
    if (line === this.#line) this.#line = undefined;
    else this.#probes.delete(endpoint);
    return line;
  }

  /** Turn a slower attempt to connect into the standby, unless there is one. */
  adopt(line: Line): void {
    line.onFailure = line.onMessage = ignore;
    if (this.endpoint || this.openingEndpoint || this.#endpoints.mayBalance(line.endpoint)) return line.close();
    this.#probes.set(line.endpoint, line);
    void this.#ask(line.endpoint);
  }

  /** Record that the connection or the standby at an endpoint has ended. */
  noteLoss(endpoint: string): void {
    const recent = [...this.#awaitedUntil].filter(([, until]) => until > now());
    this.#awaitedUntil = new Map([...recent, [endpoint, now() + RESTART_MS]]);
  }

  /** Start looking after the standby, because the client has connected. */
  resume(hello: Result<"hello">): void {
    this.#hello = hello;
    this.#misses = 0;
    this.#dueAt = Math.max(this.#firstAt, now() + between(NEXT_MS));
  }

  /** Stop opening connections; the standby and the handshakes with members stay, for the failover. */
  pause(): void {
    this.#hello = undefined;
    this.#moveUntil = 0;
    // A search that has found a member needs no other line.
    if (this.#search.size && this.endpoint) this.endSearch();
    this.#search.clear();
    for (const [endpoint, line] of this.#probes) if (this.#endpoints.mayBalance(endpoint)) line.close();
  }

  close(): void {
    this.endSearch();
    this.#line?.close();
    this.#line = undefined;
  }

  /** Do what is due while the current member has a leader. */
  tick(): void {
    if (now() >= this.#dueAt) void this.#maintain();
  }

  /** Ask other members whether they have a leader, and move to the first that has. Some may hang. */
  search(leaderlessMs: number): void {
    if (leaderlessMs < ELECTION_MS) return;
    const [{ all, current }, ttlMs] = [this.#endpoints, this.#host.shortestTtlMs()];
    const isEarly = this.#line && leaderlessMs < Math.min(LONG_ELECTION_MS, ttlMs / 4);
    for (const endpoint of all) {
      const turn = this.#search.get(endpoint) ?? { at: 0, failures: 0 };
      const mayBalance = this.#endpoints.mayBalance(endpoint);
      if (endpoint === current && !mayBalance) continue;
      if ((isEarly && endpoint !== this.endpoint) || now() < turn.at) continue;
      this.#search.set(endpoint, turn);
      turn.at = Infinity;
      void this.#ask(endpoint).then((hasLeader) => {
        if (turn !== this.#search.get(endpoint)) return;
        if (hasLeader) return this.#host.moveTo(endpoint);
        if (mayBalance) this.#probes.get(endpoint)?.close(); // Only a new line can reach another member.
        turn.failures++;
        turn.at = now() + backoff(turn.failures + (mayBalance ? BALANCER_BACKOFF_STEPS : 0), ttlMs / 16);
      });
    }
  }

  endSearch(): void {
    for (const line of this.#probes.values()) line.close();
    this.#probes.clear();
    this.#search.clear();
  }

  /** The endpoints to which the client may move while its connection works. */
  get #homes(): readonly string[] {
    return { given: this.#endpoints.given, all: this.#endpoints.all, none: [] }[this.#spread];
  }

  /** Return all endpoints, the best first. Those to which the client does not spread come last. */
  #ranking(): string[] {
    const { all, given } = this.#endpoints;
    const homes = this.#homes;
    const draw = (one: string) => (homes.includes(one) ? Math.random() : given.includes(one) ? 1 : 2 + Math.random());
    this.#ranks = new Map(all.map((endpoint) => [endpoint, this.#ranks.get(endpoint) ?? draw(endpoint)]));
    return all.toSorted((a, b) => this.#rank(a) - this.#rank(b));
  }

  /** The endpoints that accept this client. Members refuse the pages of other origins, unless configured otherwise. */
  get #usable(): readonly string[] {
    return hasOrigin() && this.#spread !== "all" ? this.#endpoints.given : this.#endpoints.all;
  }

  /** Return the endpoints that may lead to another member. */
  #others(): string[] {
    const [own, ...rest] = this.#hello?.endpoints ?? []; // The member lists its own URL first.
    const same = rest.length ? [own] : [own, this.#endpoints.current];
    return this.#ranking().filter((one) => this.#usable.includes(one) && !same.includes(one));
  }

  /** Lower is better. A home that is not far ranks below 0. */
  #rank(endpoint: string): number {
    const drawn = this.#ranks.get(endpoint) ?? 1;
    return drawn < 1 && !this.#distances.isFar(endpoint) ? drawn - 1 : drawn;
  }

  async #maintain(): Promise<void> {
    const [hello, { given, current }] = [this.#hello, this.#endpoints];
    this.#dueAt = Infinity;
    await this.#distances.measure(this.#homes, () => hello === this.#hello);
    if (hello !== this.#hello) return;
    const own = hello?.endpoints[0]; // The member lists its own URL first.
    // Each pass asks again: members get upgraded, and a load balancer may choose another.
    this.#unsuitable = new Set([current, own && given.includes(own) ? undefined : own]);
    const wanted = this.#ranking().filter((one) => this.#usable.includes(one) && !this.#unsuitable.has(one));
    for (const endpoint of wanted) {
      const hasLeader = await this.#ask(endpoint);
      if (hello !== this.#hello) return;
      this.#probes.get(endpoint)?.close();
      if (endpoint !== this.endpoint) {
        if (!this.#mayBeRestarting(endpoint)) continue;
        // A standby elsewhere would soon be replaced, and would delay the clients that are failing over.
        this.#dueAt = now() + between(NEXT_MS);
        return;
      }
      const isBetter = this.#rank(endpoint) < Math.min(1, this.#rank(current));
      if (hasLeader && isBetter) this.#moveUntil = now() + QUIET_MS;
      break;
    }
    if (!this.#search.size) this.endSearch(); // This closes the lines that were left from before a failover.
    const best = wanted.find((endpoint) => !this.#unsuitable.has(endpoint));
    this.#misses = best === this.endpoint ? 0 : this.#misses + 1;
    this.#dueAt = now() + Math.min(CHECK_MS, this.#misses * RETRY_STEP_MS || CHECK_MS) + between(NEXT_MS);
  }

  #mayBeRestarting(endpoint: string): boolean {
    const isSmall = this.#endpoints.all.length <= SMALL_CLUSTER_ENDPOINTS;
    return isSmall && !this.#unsuitable.has(endpoint) && now() < (this.#awaitedUntil.get(endpoint) ?? 0);
  }

  #lineTo(endpoint: string): Line | undefined {
    const line = endpoint === this.endpoint ? this.#line : this.#probes.get(endpoint);
    return line?.error ? undefined : line;
  }

  /** Ask a member to keep a line as the standby; return whether it has a leader. An open line is used again. */
  async #ask(endpoint: string): Promise<boolean> {
    const line = this.#lineTo(endpoint) ?? this.#host.open(endpoint);
    if (line !== this.#line) this.#probes.set(endpoint, line);
    const isOurs = () => line === this.#line || line === this.#probes.get(endpoint);
    try {
      const hello = await line.greet(async () => {
        if (!isOurs()) return undefined;
        const token = this.#host.token();
        if (token) line.ask("auth.reauthenticate", { token }).catch(ignore);
        return line.ask("hello", { cluster: this.#host.cluster(), features: STANDBY_FEATURES });
      });
      // While the client fails over, the standby that it has chosen must not be replaced.
      if (!hello || !isOurs() || !this.#hello) return false;
      if (hello.features.includes("standby") && hello.member !== this.#hello.member) this.#keep(line);
      else {
        this.#unsuitable.add(endpoint);
        line.close();
      }
    } catch (error) {
      if (!isOurs() || hasCode(error, "no_leader")) return false;
      line.close();
      // A member that refuses the standby may still accept the client: after a login, or within another limit.
      const needsLogin = hasCode(error, "unauthenticated") && this.#host.canLogIn();
      const isFull = hasCode(error, "exhausted") && error.details.limit !== "connections";
      if (!needsLogin && !isFull) return false;
    }
    return !line.header?.leaderless_ms;
  }

  #keep(line: Line): void {
    if (line !== this.#line) this.#line?.close();
    this.#probes.delete(line.endpoint);
    this.#line = line;
    line.onMessage = (message) => {
      if (message.type !== "item" || !this.#hello) return;
      const { members } = message.item as { members: string[] };
      if (members.includes(this.#hello.member)) this.#host.suspect();
    };
    line.onFailure = () => {
      this.noteLoss(line.endpoint);
      if (this.#dueAt < Infinity) this.#dueAt = Math.min(this.#dueAt, now() + between(NEXT_MS));
    };
  }
}

function between([low, high]: readonly [number, number]): number {
  return low + Math.random() * (high - low);
}
