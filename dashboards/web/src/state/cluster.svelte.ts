/** The connection, and the status of all members: one client for the whole page. */

import { hasCode, type Header, NO_ID } from "coordinator-sdk/connection";
import type { ClusterSample, HelloResult, MemberStanding } from "coordinator-sdk/protocol";

import { PageConnection } from "../lib/connection";
import type { Unconfirmed } from "../lib/destructive";
import { inOrder } from "../lib/format";
import { isLogoutPending, PATIENCE_MS, storedLogin } from "../lib/login";
import { isReached } from "../lib/standing";
import { ticking } from "./ticking.svelte";

export type Connection = "connecting" | "live" | "disconnected" | "login";

const WATCH_RETRY_MS = 1_000;
const REFUSED_RETRY_MS = 5_000;
/** A shorter disconnection, such as a failover, does not hide the actions and their open forms. */
const RECONNECT_MS = 5_000;
/** A shorter disconnection, such as the one after a login, is not shown as an outage. */
const OUTAGE_MS = 2_000;

class Cluster {
  connection = $state<Connection>(isLogoutPending() ? "login" : "connecting");
  /** Counts how often the page has discarded a user's data. Components that hold any are keyed by it. */
  visit = $state(0);
  /** The origin of the connected member. */
  origin = $state(location.origin);
  reason = $state("");
  /** Whether the cluster has refused the login that the browser had. */
  hasLoginEnded = $state(false);
  hello = $state.raw<HelloResult | null>(null);
  /** Counts connections; data read over an earlier one may be stale. */
  epoch = $state(0);
  revision = $state(0);
  /** When the last message arrived, in milliseconds of Unix time. */
  heardAt = $state(0);
  /** For how long the member that serves us has had no leader, in milliseconds; 0 if it has one. */
  leaderlessMs = $state(0);
  sample = $state.raw<ClusterSample | null>(null);
  /** Whether the page is replacing its login. A refusal of the old one is then no reason to show the login form. */
  isReplacingLogin = false;

  readonly client: Unconfirmed = new PageConnection((header) => this.#seen(header));

  #latest: Header | null = null;
  #disconnectedAt = $state(0);
  #forgetters: (() => void)[] = [];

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

  /** Whether the connection was lost, and could not be replaced promptly. */
  get isSilent(): boolean {
    return this.connection === "disconnected" && ticking.now - this.#disconnectedAt >= OUTAGE_MS;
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

  /** The revision at which the retained history begins. */
  get oldest(): number {
    return Math.max(1, this.own?.compact_revision ?? 0, this.own?.origin ?? 0);
  }

  /** The members that have been started but are unreachable now. */
  get unreachable(): MemberStanding[] {
    return this.sample?.members.filter((standing) => standing.member.is_started && !isReached(standing)) ?? [];
  }

  /** Whether a write can succeed: a member is connected, and it has a leader. */
  get acceptsWrites(): boolean {
    return this.leaderlessMs === 0 && (this.isLive || ticking.now - this.heardAt < RECONNECT_MS);
  }

  memberName(id: string): string {
    const standing = this.sample?.members.find(({ member }) => member.member === id);
    return standing?.member.name || id;
  }

  /** Connect with the login that the tabs share, if there is one. */
  logIn(): Promise<void> {
    this.#disconnectedAt = Date.now();
    return this.client.login(undefined, PATIENCE_MS);
  }

  /** Register how to discard a user's data that is kept outside the components. */
  onForget(forget: () => void): void {
    this.#forgetters.push(forget);
  }

  /** Discard everything that was loaded or typed, because the user has left or changed. */
  forget(): void {
    this.visit++;
    this.sample = null;
    for (const forget of this.#forgetters) forget();
  }

  askForLogin(): void {
    if (this.connection !== "login") this.forget();
    this.connection = "login";
  }

  #skipBackoff(): void {
    if (this.client.state === "connecting") this.client.reconnect();
  }

  #stateChanged(): void {
    const { state, hello, error } = this.client;
    const isLoginInvalid = state === "refused" && hasCode(error, "unauthenticated", "invalid_token") && !this.isReplacingLogin;
    if (hello) {
      if (hello !== this.hello) this.#connected(hello);
    } else if (hasCode(error, "permission_denied") || isLoginInvalid) {
      // A greeting needs no permission, so it is denied only if its user does not exist.
      this.askForLogin();
      this.reason = error.message;
      this.hasLoginEnded = storedLogin() !== undefined && !isLogoutPending();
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
    this.origin = this.client.origin;
    if (isLogoutPending()) return this.askForLogin();
    // Closing the form without proof of a login would discard what has been typed.
    if (this.connection !== "login" || !hello.leaderless_ms) this.#goLive();
    if (hello.leaderless_ms) void this.#checkLogin(hello);
  }

  #goLive(): void {
    this.connection = "live";
    this.reason = "";
    this.hasLoginEnded = false;
    this.epoch++;
    this.#watch();
  }

  /** A member that is not serving greets everybody, so only a local read shows whether a login is needed. */
  async #checkLogin(hello: HelloResult): Promise<void> {
    try {
      const { enabled, user } = await this.client.call("auth.whoami", { serializable: true });
      if (hello !== this.client.hello || isLogoutPending()) return;
      if (enabled && !user) this.askForLogin();
      else if (this.connection === "login") this.#goLive();
    } catch (error) {
      if (hello === this.client.hello && hasCode(error, "unauthenticated")) this.askForLogin();
    }
  }

  #disconnected(reason: string): void {
    if (this.isLive) this.#disconnectedAt = Date.now();
    this.connection = this.epoch ? "disconnected" : "connecting";
    this.reason = reason;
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
    let isFirst = true;
    const item = (sample: ClusterSample) => {
      // The first sample can hold old reports of the other members. A current one follows at once.
      if (!isFirst || sample.members.every(isReached)) this.#sampled(sample);
      isFirst = false;
    };
    const ended = (error: Error) => {
      if (hasCode(error, "permission_denied")) this.sample = null;
      this.client.checkLogin(error);
      setTimeout(retry, WATCH_RETRY_MS);
    };
    this.client.stream("cluster.watch", {}, { item, ended });
  }

  #sampled(sample: ClusterSample): void {
    if (this.connection === "login") return;
    // Sort by name, so that members keep their places when the leader changes.
    sample.members.sort((a, b) => inOrder(a.member.name, b.member.name));
    this.sample = sample;
  }
}

export const cluster = new Cluster();
