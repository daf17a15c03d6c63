/** The logged-in user and their permissions. */

import { CoordinatorError } from "coordinator-sdk/connection";
import type { Action, DomainPermission, KeyPermission } from "coordinator-sdk/protocol";

import { base64Of, bytesOf, compareBytes, fromBase64, UNBOUNDED, type Bytes } from "../lib/bytes";
import type { Confirmed } from "../lib/destructive";
import { CSRF_HEADER, logIn, logOut } from "../lib/login";
import { cluster } from "./cluster.svelte";
import { DEFAULT_NAMESPACE, place } from "./place.svelte";

/** A login is renewed after half to three quarters of its remaining time. */
const RENEWAL = { from: 0.5, upTo: 0.75 };
const RENEW_RETRY_MS = 30_000;
const WITHOUT_NAMESPACE = /^(session|lease|cluster|auth|backup|discovery):/;
const TIMER_MIN_MS = 1_000;
const TIMER_MAX_MS = 2 ** 31 - 1;

class Session {
  /** Whether authentication is on. */
  isOn = $state(false);
  /** Whether the member runs with `--insecure-open`. */
  isOpen = $state(false);
  user = $state("");
  roles = $state.raw<string[]>([]);
  expiresMs = $state(0);
  /** The domain permissions of the user's roles. */
  rights = $state.raw<DomainPermission[]>([]);
  /** The key permissions of the user's roles. */
  keyRights = $state.raw<KeyPermission[]>([]);
  isKnown = $state(false);
  /** When the login is renewed, in milliseconds of this machine's time; 0 for never. */
  #dueMs = 0;
  #timer = 0;

  constructor() {
    // Timers stop while the machine sleeps, and are throttled in background tabs.
    document.addEventListener("visibilitychange", () => {
      if (!document.hidden && this.#dueMs && Date.now() >= this.#dueMs) void this.#renew();
    });
  }

  get isRoot(): boolean {
    return this.roles.includes("root");
  }

  /** Fetch the user's identity and permissions. */
  async refresh(): Promise<void> {
    try {
      const answer = await cluster.client.call("auth.whoami", {});
      this.user = answer.user;
      this.roles = answer.roles;
      this.isOn = answer.enabled;
      this.isOpen = answer.insecure_open;
      this.expiresMs = answer.expires_ms && Date.now() + answer.expires_ms - answer.clock_ms;
      this.#renewIn((this.expiresMs && this.expiresMs - Date.now()) * randomIn(RENEWAL));
      this.rights = answer.domains;
      this.keyRights = answer.keys;
      if (!this.isKnown) this.#enterOwnNamespace();
      this.isKnown = true;
    } catch {
      // Keep the previous values; the cluster authorizes every request anyway.
    }
  }

  /** Leave the default namespace if the user has no permission in it, but names another. */
  #enterOwnNamespace(): void {
    if (!this.isOn || this.isRoot || place.namespace !== DEFAULT_NAMESPACE) return;
    const namespaces = this.rights
      .filter((right) => !WITHOUT_NAMESPACE.test(right.action))
      .map((right) => right.namespace ?? "*");
    if (namespaces.some((pattern) => covers(pattern, DEFAULT_NAMESPACE))) return;
    const [own] = namespaces.filter((pattern) => pattern && !pattern.endsWith("*")).sort();
    if (own) place.enter(own);
  }

  /**
   * Log in with a cookie that scripts cannot read; or, if the member that served this page is gone,
   * over the WebSocket to another member.
   */
  async login(user: string, password: string): Promise<void> {
    try {
      await logIn(user, password);
    } catch (error) {
      if (error instanceof CoordinatorError) throw error;
      cluster.logIn({ user, password });
      return;
    }
    cluster.logIn();
  }

  #renewIn(ms: number): void {
    clearTimeout(this.#timer);
    this.#dueMs = 0;
    if (ms <= 0) return;
    const waitMs = Math.min(Math.max(ms, TIMER_MIN_MS), TIMER_MAX_MS);
    this.#dueMs = Date.now() + waitMs;
    this.#timer = window.setTimeout(() => void this.#renew(), waitMs);
  }

  /**
   * Renew the cookie. The open connection used the old one, so reconnect; whoami then schedules the
   * next renewal. If the renewal is refused, the user logs in again when the cookie expires.
   */
  async #renew(): Promise<void> {
    this.#renewIn(RENEW_RETRY_MS);
    try {
      const answer = await fetch("/v1/auth/renew", { method: "POST", headers: CSRF_HEADER });
      if (answer.ok) cluster.client.reconnect();
      else if (answer.status < 500) this.#renewIn(0);
    } catch {
      // The member that served this page is gone; it may be back in time.
    }
  }

  /** Change the user's own password. That ends this login, so log in again with the new one. */
  async changePassword(client: Confirmed, current: string, password: string): Promise<void> {
    const user = this.user;
    await client.call("users.change_password", { user, password, current_password: current });
    await this.login(user, password);
  }

  async logout(): Promise<void> {
    await logOut();
    location.reload();
  }

  /** Whether to offer changes at all: not at a past revision, and not while they cannot succeed. */
  get canChange(): boolean {
    return !place.isPast && cluster.acceptsWrites;
  }

  /** Whether the user may write a key now; without a key, whether they may write any. */
  mayWrite(key?: Bytes): boolean {
    if (!this.canChange) return false;
    if (!this.isKnown || !this.isOn || this.isRoot) return true;
    return this.keyRights.some(
      (right) => allows(right, "write") && (key === undefined || containsKey(right, fromBase64(key))),
    );
  }

  /** The readable key ranges; null if all keys are readable. */
  get readable(): KeyPermission[] | null {
    if (!this.isKnown || !this.isOn || this.isRoot) return null;
    const readable = this.keyRights.filter((right) => allows(right, "read"));
    return readable.some(isForAll) ? null : readable;
  }

  /** Whether the user may make a change, and it can succeed now. */
  mayChange(action: Action, name?: string): boolean {
    return this.canChange && this.may(action, name, name === undefined ? "" : place.namespace);
  }

  /**
   * Whether the user may perform an action, such as `lock:force-release`. This decides only what the
   * page offers: the cluster authorizes every request anyway.
   */
  may(action: Action, name = "", namespace = ""): boolean {
    if (!this.isKnown || !this.isOn || this.isRoot) return true;
    const kind = `${action.split(":")[0]}:*`;
    return this.rights.some(
      (right) =>
        (right.action === action || right.action === kind) &&
        (!namespace || covers(right.namespace ?? "*", namespace)) &&
        (!name || covers(right.name ?? "*", name)),
    );
  }
}

function allows(right: KeyPermission, access: "read" | "write"): boolean {
  return right.access === access || right.access === "readwrite";
}

function containsKey(right: KeyPermission, key: Uint8Array): boolean {
  const begin = compareBytes(bytesOf(right, "key"), key);
  const end = base64Of(right, "range_end");
  if (!end) return begin === 0;
  const isBefore = end === UNBOUNDED || compareBytes(key, fromBase64(end)) < 0;
  return begin <= 0 && isBefore;
}

/** Whether a permission covers all keys; a key has at least one byte. */
function isForAll(right: KeyPermission): boolean {
  return base64Of(right, "range_end") === UNBOUNDED && (!right.key || base64Of(right, "key") === UNBOUNDED);
}

function randomIn({ from, upTo }: { from: number; upTo: number }): number {
  return from + (upTo - from) * Math.random();
}

function covers(pattern: string, name: string): boolean {
  return pattern.endsWith("*") ? name.startsWith(pattern.slice(0, -1)) : pattern === name;
}

export const session = new Session();
