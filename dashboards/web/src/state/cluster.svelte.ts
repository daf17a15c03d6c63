/** The connection, and the status of all members: one client for the whole page. */

import { type Credentials, hasCode, type Header, NO_ID } from "coordinator-sdk/connection";
import type { ClusterSample, HelloResult, MemberStanding } from "coordinator-sdk/protocol";

import { PageConnection } from "../lib/connection";
import { inOrder } from "../lib/format";
import { CHART_METRICS, Recent } from "./recent";

export type Connection = "connecting" | "live" | "disconnected" | "login";

const WATCH_RETRY_MS = 1_000;
const REFUSED_RETRY_MS = 5_000;

/** One point of the charts. */
export interface Point {
  /** Seconds of Unix time. */
  at: number;
  reads: number;
  writes: number;
  /** Milliseconds until a quorum had confirmed a read. */
  read: number;
  /** Milliseconds of the slowest round trip between members. */
  peers: number;
}

class Cluster {
  connection = $state<Connection>("connecting");
  reason = $state("");
  hello = $state.raw<HelloResult | null>(null);
  /** Counts connections; data read over an earlier one may be stale. */
  epoch = $state(0);
  revision = $state(0);
  /** When the last message arrived, in milliseconds of Unix time. */
  heardAt = $state(0);
  /** For how long the member that serves us has had no leader, in milliseconds; 0 if it has one. */
  leaderlessMs = $state(0);
  sample = $state.raw<ClusterSample | null>(null);
  /** The points of the last hour; the newest ones are one per sample. */
  recent = $state.raw<readonly Point[]>([]);

  readonly client = new PageConnection((header) => this.#seen(header));

  #points = new Recent();
  #latest: Header | null = null;

  constructor() {
    this.client.subscribe(() => this.#stateChanged());
    addEventListener("online", () => this.#skipBackoff());
    document.addEventListener("visibilitychange", () => {
      if (!document.hidden) this.#skipBackoff();
    });
  }

  get isLive(): boolean {
    return this.connection === "live";
  }

  get hasLeader(): boolean {
    return this.sample !== null && this.sample.leader !== NO_ID;
  }

  get leader(): MemberStanding | undefined {
    return this.sample?.members.find(({ member }) => member.member === this.sample?.leader);
  }

  /** The status of the member that serves this page. */
  get own() {
    return this.sample?.members.find(({ member }) => member.member === this.sample?.member)?.status;
  }

  get last(): Point | undefined {
    return this.recent.at(-1);
  }

  memberName(id: string): string {
    const standing = this.sample?.members.find(({ member }) => member.member === id);
    return standing?.member.name || id;
  }

  /** Connect with a password, or with the present cookie. `connection` and `reason` show the outcome. */
  logIn(credentials?: Credentials): void {
    this.client.login(credentials).catch(() => undefined);
  }

  #skipBackoff(): void {
    if (this.client.state === "connecting") this.client.reconnect();
  }

  #stateChanged(): void {
    const { state, hello, error } = this.client;
    if (hello) {
      if (hello !== this.hello) this.#connected(hello);
    } else if (state === "refused" && hasCode(error, "unauthenticated", "invalid_token")) {
      this.connection = "login";
      this.reason = error.message;
    } else {
      if (this.connection !== "login") this.#disconnected(error?.message ?? "");
      if (state === "refused") setTimeout(() => this.#retryIfRefused(), REFUSED_RETRY_MS);
    }
  }

  #retryIfRefused(): void {
    if (this.client.state === "refused") this.client.reconnect();
  }

  #connected(hello: HelloResult): void {
    this.hello = hello;
    this.connection = "live";
    this.reason = "";
    this.epoch++;
    this.#watch();
    if (this.epoch === 1) void this.#loadHistory();
  }

  #disconnected(reason: string): void {
    this.connection = this.epoch ? "disconnected" : "connecting";
    this.reason = reason;
    this.#points.interrupt();
  }

  #seen(header: Header): void {
    const isScheduled = this.#latest !== null;
    this.#latest = header;
    if (isScheduled) return;
    setTimeout(() => {
      const latest = this.#latest!;
      this.#latest = null;
      this.heardAt = Date.now();
      this.leaderlessMs = latest.leaderless_ms;
      if (latest.revision !== this.revision) this.revision = latest.revision;
    }, 50);
  }

  #watch(): void {
    const epoch = this.epoch;
    const retry = () => {
      if (epoch === this.epoch && this.isLive) this.#watch();
    };
    this.client.stream(
      "cluster.watch",
      {},
      { item: (sample) => this.#sampled(sample), ended: () => setTimeout(retry, WATCH_RETRY_MS) },
    );
  }

  /** Load the hour before the page was opened into the charts. */
  async #loadHistory(): Promise<void> {
    try {
      const kept = await this.client.call("cluster.metrics", { names: CHART_METRICS });
      this.recent = this.#points.begin(kept);
    } catch {
      // Then the charts begin now.
    }
  }

  #sampled(sample: ClusterSample): void {
    // Sort by name, so that members keep their places when the leader changes.
    sample.members.sort((a, b) => inOrder(a.member.name, b.member.name));
    this.sample = sample;
    this.recent = this.#points.add(sample);
  }
}

export const cluster = new Cluster();
