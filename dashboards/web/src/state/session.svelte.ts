/** The logged-in user and their permissions. */

import { hasCode } from "coordinator-sdk/connection";
import type { Action, DomainPermission, KeyPermission } from "coordinator-sdk/protocol";

import { base64Of, bytesOf, compareBytes, encoded, fromBase64, isBefore, toBase64, UNBOUNDED, type Bytes, type KeyRange } from "../lib/bytes";
import type { Confirmed } from "../lib/destructive";
import { isLogoutPending, logIn, LOGIN_KEY, logOut, LOGOUT_KEY, storedLogin } from "../lib/login";
import { cluster } from "./cluster.svelte";
import { DEFAULT_NAMESPACE, place } from "./place.svelte";

/** The interval at which permissions are read again, and a failed logout is retried. */
const POLL_MS = 5_000;
const WITHOUT_NAMESPACE = /^(session|lease|cluster|auth|backup|discovery):/;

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
  /** Counts the changes of the user's permissions, after which data is read again. */
  rightsChanges = $state(0);
  /** Whether a logout has begun in any tab, and has not succeeded yet. */
  isLoggingOut = $state(isLogoutPending());
  logoutProblem = $state("");
  #isRevoking = false;

  constructor() {
    addEventListener("storage", ({ key }) => {
      if (key === LOGOUT_KEY || key === LOGIN_KEY) this.#startOver();
    });
    setInterval(() => this.#poll(), POLL_MS);
    cluster.onForget(() => this.#forget());
    if (this.isLoggingOut) void this.logout();
  }

  #poll(): void {
    if (isLogoutPending()) void this.logout();
    else if (this.isLoggingOut) this.#startOver();
    else if (cluster.isSilent && this.expiresMs && !storedLogin()) cluster.askForLogin();
    else if (cluster.isLive && this.isOn && !document.hidden) void this.refresh();
  }

  #forget(): void {
    this.isKnown = false;
    this.user = "";
    this.roles = this.rights = this.keyRights = [];
    this.expiresMs = 0;
  }

  /** Discard the user's data, and continue with whatever token the browser has after a login or a logout. */
  #startOver(): void {
    cluster.askForLogin();
    this.isLoggingOut = isLogoutPending();
    if (this.isLoggingOut) return;
    this.logoutProblem = "";
    cluster.logIn().catch(() => undefined);
  }

  get isRoot(): boolean {
    return this.roles.includes("root");
  }

  /** Fetch the user's identity and permissions. */
  async refresh(): Promise<void> {
    const { visit } = cluster;
    try {
      const answer = await cluster.client.call("auth.whoami", {});
      if (visit !== cluster.visit) return;
      if (this.isKnown && answer.user !== this.user) cluster.forget();
      const rights = JSON.stringify([answer.roles, answer.domains, answer.keys]);
      if (rights !== JSON.stringify([this.roles, this.rights, this.keyRights])) {
        [this.roles, this.rights, this.keyRights] = [answer.roles, answer.domains, answer.keys];
        if (this.isKnown) this.rightsChanges++;
      }
      this.user = answer.user;
      this.isOn = answer.enabled;
      this.isOpen = answer.insecure_open;
      this.expiresMs = answer.expires_ms && Date.now() + answer.expires_ms - answer.clock_ms;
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

  /** Log in over HTTP, or over the WebSocket if only members at unverified URLs are left. */
  async login(user: string, password: string): Promise<void> {
    try {
      await logIn(cluster.client.origins, user, password);
    } catch (error) {
      if (!hasCode(error, "connect_failed")) throw error;
      await cluster.client.exchange(user, password);
    }
    await cluster.logIn();
    await this.refresh();
  }

  /** Change the user's own password. That ends this login, so log in again with the new one. */
  async changePassword(client: Confirmed, current: string, password: string): Promise<void> {
    const user = this.user;
    cluster.isReplacingLogin = true;
    try {
      await client.call("users.change_password", { user, password, current_password: current });
      await this.login(user, password);
    } finally {
      cluster.isReplacingLogin = false;
    }
  }

  /** Discard the user's data in every tab, and revoke the login. That is retried until it succeeds. */
  async logout(): Promise<void> {
    if (this.#isRevoking) return;
    cluster.askForLogin();
    this.isLoggingOut = this.#isRevoking = true;
    try {
      await logOut(cluster.client.origins);
      this.#startOver();
    } catch (error) {
      this.logoutProblem = (error as Error).message;
    }
    this.#isRevoking = false;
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

  /** The parts of a range that the user may read, in order and without overlaps. */
  readableIn(range: Required<KeyRange>): Required<KeyRange>[] {
    if (!this.readable) return [range];
    const parts: Required<KeyRange>[] = [];
    const end = fromBase64(range.range_end);
    let start = fromBase64(range.key);
    for (const right of this.readable.toSorted((a, b) => compareBytes(bytesOf(a, "key"), bytesOf(b, "key")))) {
      const [first, last] = [bytesOf(right, "key"), bytesOf(right, "range_end")];
      const bound = last.length ? last : Uint8Array.of(...first, 0);
      const from = compareBytes(first, start) > 0 ? first : start;
      const to = toBase64(bound) !== UNBOUNDED && isBefore(bound, end) ? bound : end;
      if (!isBefore(from, to)) continue;
      parts.push(encoded({ key: toBase64(from), range_end: toBase64(to) }));
      if (to === end) break;
      start = to;
    }
    return parts;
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
  return begin <= 0 && isBefore(key, fromBase64(end));
}

/** Whether a permission covers all keys; a key has at least one byte. */
function isForAll(right: KeyPermission): boolean {
  return base64Of(right, "range_end") === UNBOUNDED && (!right.key || base64Of(right, "key") === UNBOUNDED);
}

function covers(pattern: string, name: string): boolean {
  return pattern.endsWith("*") ? name.startsWith(pattern.slice(0, -1)) : pattern === name;
}

export const session = new Session();
