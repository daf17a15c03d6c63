/**
 * Connect and reconnect: try the endpoints in turn until one greets the client.
 *
 * A slow attempt may still succeed, and the member may already have paid for its handshake. So it stays open, and
 * the next endpoint is tried beside it. The open attempts are limited, so the load on slow members is bounded.
 *
 * An attempt may continue on a line that was opened earlier, and has died unnoticed. It counts toward the limit only
 * once the member has answered on it.
 *
 * A firewall may drop the packets to learned endpoints, so a given endpoint is tried beside each of them.
 */

import { CoordinatorError, hasCode } from "../errors.ts";
import { after, backoff, now, type Timer } from "../time.ts";
import type { Endpoints } from "./endpoints.ts";
import { type Line, lost, silence } from "./line.ts";
import type { Operation, Params, Result } from "./messages.ts";

/** How long each step of an attempt may take before the next endpoint is tried; less while a session is at stake. */
const PATIENCE_MS = 2000;
const PATIENCE_MIN_MS = 500;
/** The same for a login, as verifying a password is slow on purpose. */
export const LOGIN_MS = 10_000;
/** The open attempts at all endpoints that may be load balancers; any other endpoint gets one. */
export const BALANCER_ATTEMPTS_MAX = 4;
/** How long a cluster must be unreachable before another one at a given endpoint replaces it. */
export const REPLACED_MS = 30_000;

export type Send = <K extends Operation>(op: K, params: Params<K>) => Promise<Result<K>>;

/** What `Connector` needs of the connection that it works for. */
interface Host {
  shortestTtlMs(): number;
  /** Return the time until the first session is lost. */
  remainingMs(): number;
  /** Return a line for an attempt. */
  open(endpoint: string): Line;
  /** Make sure that the member's first answer on a line that was open already is a quick one. */
  test(send: Send): Promise<void>;
  /** Present the credential, and greet the member. */
  greet(send: Send): Promise<Result<"hello">>;
  greeted(line: Line, hello: Result<"hello">): void;
  /** Take over the unfinished handshake of a slower attempt. */
  adopt(line: Line): void;
  /** An attempt has failed or is slow. */
  failed(error: CoordinatorError): void;
  /** The attempts have stopped, because repeating them would not help. */
  refused(error: CoordinatorError): void;
}

export class Connector {
  /** When a member that may belong to the client's cluster last answered. */
  reachedAt = 0;
  /** The endpoint of the last connection, if the client left while it was still open. Its member may be frozen. */
  abandoned: string | undefined;
  readonly #endpoints: Endpoints;
  readonly #host: Host;
  readonly #attempts = new Set<Line>();
  /** The attempts whose handshake is done, and which have begun to greet their member. */
  readonly #greeting = new WeakSet<Line>();
  /** The attempts that were open already, and have had no answer since they began. */
  readonly #inDoubt = new WeakSet<Line>();
  /** The endpoints whose last attempt was refused permanently. */
  readonly #refusals = new Map<string, CoordinatorError>();
  /** The attempt whose turn it is; undefined during a pause. */
  #awaited: Line | undefined;
  /** Ends that turn, or the pause. */
  #timer: Timer | undefined;
  #turns = 0;

  constructor(endpoints: Endpoints, host: Host) {
    this.#endpoints = endpoints;
    this.#host = host;
  }

  /** A permanent refusal by one of the endpoints, if there is any. */
  get refusal(): CoordinatorError | undefined {
    return [...this.#refusals.values()][0];
  }

  /**
   * Try the current endpoint after a pause; by default, after that between two rounds.
   * With `isReachable`, it has answered recently, so it is tried alone.
   */
  start(pauseMs = this.#pauseMs(), isReachable = false): void {
    clearTimeout(this.#timer);
    this.#awaited = undefined;
    this.#timer = after(pauseMs, () => {
      const { current, given } = this.#endpoints;
      const mayBeBlocked = !isReachable && !given.includes(current);
      const fallback = given[this.#turns % given.length];
      // Firefox opens the sockets to one IP address in turn, so the attempt that is more likely to hang comes second.
      if (mayBeBlocked && fallback === this.abandoned) this.#attempt(current);
      if (mayBeBlocked && fallback && !this.#refusals.has(fallback)) this.#attempt(fallback);
      this.#awaited = this.#attempt(current);
      // All attempts at a load balancer must fit into the rest of a session's TTL, or into the timeout of `connect`.
      const shortMs = this.#host.shortestTtlMs() < Infinity ? PATIENCE_MIN_MS : PATIENCE_MS / 2;
      this.#extend(this.#awaited, mayBeBlocked || this.#endpoints.mayBalance(current) ? shortMs : undefined);
    });
  }

  /** Abandon all attempts, and forget their failures. */
  reset(): void {
    this.#stop();
    this.#turns = 0;
  }

  /** Begin an attempt at an endpoint; if it has enough open ones, return the last of those. */
  #attempt(endpoint: string): Line {
    const open = [...this.#attempts].filter((line) => line.endpoint === endpoint && !this.#inDoubt.has(line));
    // A load balancer may have passed the earlier attempts to a frozen member.
    const share = BALANCER_ATTEMPTS_MAX / this.#endpoints.given.length;
    const attemptsMax = this.#endpoints.mayBalance(endpoint) ? share : 1;
    return open[attemptsMax - 1] ?? this.#begin(endpoint);
  }

  #stop(): void {
    clearTimeout(this.#timer);
    this.#awaited = undefined;
    for (const line of this.#attempts) line.close();
    this.#attempts.clear();
    this.#refusals.clear();
  }

  #begin(endpoint: string): Line {
    const line = this.#host.open(endpoint);
    this.#attempts.add(line);
    const onFailure = (error: CoordinatorError) => this.#onFailure(line, error);
    line.onFailure = onFailure;
    if (line.isOpen) this.#inDoubt.add(line);
    const send: Send = (op, params) => {
      this.#extend(line, op === "auth.login" ? LOGIN_MS : undefined);
      return line.ask(op, params).finally(() => this.#inDoubt.delete(line));
    };
    const exchange = async () => {
      // The line may have been adopted meanwhile, and even have become a later attempt.
      if (line.onFailure !== onFailure) return undefined;
      this.#greeting.add(line);
      if (this.#inDoubt.has(line)) await this.#host.test(send);
      if (line.error) return undefined;
      this.#extend(line, LOGIN_MS); // A token function may be slow as well.
      return this.#host.greet(send);
    };
    line.greet(exchange).then(
      (hello) => {
        if (!hello || line.error) return;
        const unfinished = [...this.#attempts].filter((one) => !this.#greeting.has(one));
        for (const one of [line, ...unfinished]) this.#attempts.delete(one);
        this.reset();
        this.#endpoints.current = endpoint;
        this.#host.greeted(line, hello);
        for (const one of unfinished) this.#host.adopt(one);
      },
      (error) => line.fail(error instanceof CoordinatorError ? error : lost(String(error))),
    );
    return line;
  }

  /** Return the pause between two rounds. */
  #pauseMs(): number {
    const longestMs = Math.min(this.#host.shortestTtlMs() / 16, this.#patienceMs() / 2);
    return backoff(this.#turns / this.#endpoints.all.length, longestMs);
  }

  /** Return how long a step may take: less if a session is at stake, and ever less as its deadline nears. */
  #patienceMs(): number {
    const sessionMs = Math.min(this.#host.shortestTtlMs() / 8, this.#host.remainingMs() / 4);
    return Math.max(PATIENCE_MIN_MS, sessionMs);
  }

  /** Give the turn to an attempt for its next step, so that no other begins while one makes progress. */
  #extend(line: Line, ms = Math.min(PATIENCE_MS, this.#patienceMs())): void {
    if (!this.#awaited || line.error) return;
    this.#awaited = line;
    clearTimeout(this.#timer);
    this.#timer = after(ms, () => this.#endTurn(silence(line.endpoint, ms)));
  }

  #onFailure(line: Line, error: CoordinatorError): void {
    this.#attempts.delete(line);
    if (error.retryable || hasCode(error, "exhausted", "outcome_unknown")) this.#refusals.delete(line.endpoint);
    else this.#refusals.set(line.endpoint, error);
    if (!hasCode(error, "connection_lost", "connect_failed", "cluster_mismatch")) this.reachedAt = now();
    if (line === this.#awaited) this.#endTurn(error);
  }

  /** Try the next endpoint: at once, or after a pause if a whole round has failed. */
  #endTurn(error: CoordinatorError): void {
    this.#endpoints.advance();
    const isRoundOver = ++this.#turns % this.#endpoints.all.length === 0;
    const refusal = isRoundOver ? this.#verdict() : undefined;
    if (refusal) {
      this.#stop();
      return this.#host.refused(refusal);
    }
    this.start(isRoundOver ? undefined : 0);
    this.#host.failed(error);
  }

  /** Return the error with which calls fail after this round; undefined if they keep waiting. */
  #verdict(): CoordinatorError | undefined {
    const { all, given } = this.#endpoints;
    const refusals = all.map((endpoint) => this.#refusals.get(endpoint));
    if (refusals.every(Boolean)) return refusals[0];
    const unauthenticated = refusals.find((error) => hasCode(error, "unauthenticated"));
    if (unauthenticated || now() - this.reachedAt < REPLACED_MS) return unauthenticated;
    // Machines that were lost with the old cluster never refuse. A learned address proves nothing, because an
    // unrelated cluster may have taken it over.
    return given.map((endpoint) => this.#refusals.get(endpoint)).find((error) => hasCode(error, "cluster_mismatch"));
  }
}
