/** The client's credential: how it is presented, and when its token is renewed. */

import { CoordinatorError, hasCode, invalid } from "../errors.ts";
import { backoff, now } from "../time.ts";
import type { Params, Result } from "./messages.ts";

const AUTH_NOT_ENABLED = "etcdserver: authentication is not enabled";
const RECHECK_MIN_MS = 250;
const RECHECK_MAX_MS = 60_000;
/** Bounds of the time after which a token function that has not answered is called again. */
const PATIENCE_MIN_MS = 1000;
const PATIENCE_MAX_MS = 10_000;

/** Without any of these, a client certificate identifies the user. */
export interface Credentials {
  /**
   * A token or an API key, or a function that returns a fresh one; it is called before the last expires.
   * A function that throws is called again, so throw if the request for a token fails.
   */
  token?: string | (() => string | Promise<string>) | undefined;
  /** The user to log in as, with `password`. The client logs in again before its token expires. */
  user?: string | undefined;
  password?: string | undefined;
}

type Send = <K extends "auth.login" | "auth.reauthenticate">(op: K, params: Params<K>) => Promise<Result<K>>;

/** The next token to present. It outlives sockets, because a member closes one whose greeting takes too long. */
class NextToken {
  hasArrived = false;
  #resolve!: (token: string) => void;
  readonly #first = new Promise<string>((resolve) => (this.#resolve = resolve));

  /** Return the first token that any call of `fetch` has returned. It is called again, as earlier calls may hang. */
  async get(fetch: () => Promise<string>): Promise<string> {
    if (!this.hasArrived) await Promise.race([this.#first, fetch().then(this.#resolve)]);
    this.hasArrived = true;
    return this.#first;
  }
}

export class Authentication {
  /** When to present a new token. */
  renewAt = Infinity;
  readonly #credentials: Credentials;
  /** Whether the cluster declined the credential because authentication is off. */
  #isAnonymous = false;
  #token = "";
  #expiresAt = Infinity;
  /** The renewals since the last one that succeeded. */
  #attempts = 0;
  /** No renewal starts earlier, because the last one has failed or is still under way. */
  #retryAt = 0;
  /** Set until a member has accepted or refused that token. */
  #next: NextToken | undefined;
  /** Whether a renewal was refused since the last one that succeeded. */
  #wasRefused = false;

  constructor({ token, user, password }: Credentials) {
    if ((user === undefined) !== (password === undefined)) throw invalid("password", "user and password must be passed together");
    if (token !== undefined && user !== undefined) throw invalid("token", "pass a token or a password, not both");
    this.#credentials = { token, user, password };
  }

  get hasCredentials(): boolean {
    return this.#credentials.token !== undefined || this.#credentials.user !== undefined;
  }

  /** The last token that the cluster has accepted, unless it has expired. */
  get token(): string | undefined {
    return (now() < this.#expiresAt && this.#token) || undefined;
  }

  /** Whether the token function has been called, and has not returned a token since. */
  get awaitsToken(): boolean {
    return this.#next?.hasArrived === false;
  }

  /** Whether presenting the credential again could fix a refusal. */
  mayFix(error: CoordinatorError): boolean {
    if (error.code === "permission_denied") return this.#isAnonymous;
    return error.code === "unauthenticated" && this.hasCredentials;
  }

  /** Make the renewal due, as soon as the last attempt allows. */
  renewSoon(): void {
    this.renewAt = this.#retryAt;
  }

  /** Authenticate a new connection, with the cached token if the cluster still accepts it. */
  async introduce(send: Send): Promise<void> {
    if (this.token) {
      try {
        await send("auth.reauthenticate", { token: this.#token });
        return;
      } catch (error) {
        if (!hasCode(error, "unauthenticated", "conflict")) throw error;
        this.#token = "";
      }
    }
    if (this.hasCredentials) await this.renew(send);
  }

  /** Get a new token and present it. */
  async renew(send: Send): Promise<void> {
    const { user, password = "" } = this.#credentials;
    const sentAt = now();
    this.#attempts++;
    this.renewAt = this.#retryAt = sentAt + this.#patienceMs();
    try {
      if (user === undefined) {
        await this.#presentToken(send, sentAt).catch((error: unknown) => {
          // A refusal ends all streams, so a function that has returned one stale token gets a second chance.
          const mayDiffer = typeof this.#credentials.token === "function" && !this.#wasRefused;
          if (!mayDiffer || !hasCode(error, "unauthenticated")) throw error;
          return this.#presentToken(send, sentAt);
        });
      } else {
        const result = await send("auth.login", { user, password });
        this.#accept(result.token, result, sentAt);
      }
    } catch (error) {
      this.#isAnonymous = hasCode(error, "conflict") && error.message === AUTH_NOT_ENABLED;
      this.#wasRefused ||= hasCode(error, "unauthenticated");
      // Repeating a wrong password would lock the user out; a function may yet return a valid token.
      const isWrong = hasCode(error, "unauthenticated") && typeof this.#credentials.token !== "function";
      this.#retryAt = now() + backoff(this.#attempts);
      this.renewAt = this.#isAnonymous || isWrong ? Infinity : this.#retryAt;
      if (!this.#isAnonymous) throw error;
    }
  }

  /** How long a renewal may take before another starts beside it. Only a token function can hang for ever. */
  #patienceMs(): number {
    if (typeof this.#credentials.token !== "function") return Infinity;
    const halfOfRest = Math.min((this.#expiresAt - now()) / 2, PATIENCE_MAX_MS);
    return Math.max(halfOfRest, PATIENCE_MIN_MS, backoff(this.#attempts));
  }

  async #presentToken(send: Send, sentAt: number): Promise<void> {
    const next = (this.#next ??= new NextToken());
    const token = await next.get(() => this.#fetchToken());
    let isAnswered = true;
    try {
      this.#accept(token, await send("auth.reauthenticate", { token }), sentAt);
    } catch (error) {
      isAnswered = !hasCode(error, "connection_lost");
      throw error;
    } finally {
      if (isAnswered && next === this.#next) this.#next = undefined;
    }
  }

  async #fetchToken(): Promise<string> {
    let { token } = this.#credentials;
    try {
      if (typeof token === "function") token = await token();
    } catch (cause) {
      throw new CoordinatorError("connect_failed", "the token function failed", {}, { cause });
    }
    if (typeof token === "string" && token.trim()) return token.trim();
    throw new CoordinatorError("unauthenticated", "token: must be a non-empty string");
  }

  #accept(token: string, result: { expires_ms: number; clock_ms: number }, sentAt: number): void {
    const lifetime = result.expires_ms ? result.expires_ms - (result.clock_ms || Date.now()) : Infinity;
    // If the issuer has not rotated the token yet, ask again soon. Otherwise spread the clients' renewals.
    const pause =
      token === this.#token ? Math.min(lifetime / 4, RECHECK_MAX_MS) : lifetime * (0.5 + Math.random() / 4);
    this.renewAt = typeof this.#credentials.token === "string" ? Infinity : sentAt + Math.max(pause, RECHECK_MIN_MS);
    this.#expiresAt = sentAt + lifetime;
    this.#token = token;
    this.#isAnonymous = this.#wasRefused = false;
    this.#attempts = this.#retryAt = 0;
  }
}
