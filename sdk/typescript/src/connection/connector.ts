/**
 * Connect and reconnect: try the endpoints in turn until one greets the client.
 *
 * A slow attempt may still succeed, and the member may already have paid for its handshake. So it stays open, and
 * the next endpoint is tried beside it. The open attempts are limited, so slow members get no more load.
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
/** The open attempts at an endpoint that may lead to several members; any other gets one. */
export const BALANCER_ATTEMPTS_MAX = 4;
/** How long a cluster must be unreachable before another one at a given endpoint replaces it. */
export const REPLACED_MS = 30_000;

export type Send = <K extends Operation>(op: K, params: Params<K>) => Promise<Result<K>>;

/** What `Connector` needs of the connection that it works for. */
interface Host {
  shortestTtlMs(): number;
  /** Return a line for an attempt. */
  open(endpoint: string): Line;
  /** Present the credential, and greet the member. */
  greet(send: Send): Promise<Result<"hello">>;
  greeted(line: Line, hello: Result<"hello">): void;
  /** An attempt has failed or is slow. */
  failed(error: CoordinatorError): void;
  /** The attempts have stopped, because repeating them would not help. */
  refused(error: CoordinatorError): void;
}

export class Connector {
  /** When a member that may belong to the client's cluster last answered. */
  reachedAt = 0;
  readonly #endpoints: Endpoints;
  readonly #host: Host;
  readonly #attempts = new Set<Line>();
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

  /** Try the current endpoint after a pause; by default, after that between two rounds. */
  start(pauseMs = backoff(this.#turns / this.#endpoints.all.length, this.#host.shortestTtlMs() / 16)): void {
    clearTimeout(this.#timer);
    this.#awaited = undefined;
    this.#timer = after(pauseMs, () => {
      const { current } = this.#endpoints;
      const open = [...this.#attempts].filter((line) => line.endpoint === current);
      const attemptsMax = this.#attemptsMax(current);
      this.#awaited = open[attemptsMax - 1] ?? this.#begin(current);
      // All attempts at a load balancer must fit into the rest of the session's TTL.
      this.#extend(this.#awaited, attemptsMax > 1 ? PATIENCE_MIN_MS : undefined);
    });
  }

  /** Abandon all attempts, and forget their failures. */
  reset(): void {
    this.#stop();
    this.#turns = 0;
  }

  #attemptsMax(endpoint: string): number {
    // A sole endpoint may be a load balancer that has passed the attempt to a frozen member. A session would expire
    // before that attempt times out.
    const mayBalance = this.#endpoints.given.every((given) => given === endpoint);
    return mayBalance && this.#host.shortestTtlMs() < Infinity ? BALANCER_ATTEMPTS_MAX : 1;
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
    line.onFailure = (error) => this.#onFailure(line, error);
    const send: Send = (op, params) => {
      this.#extend(line, op === "auth.login" ? LOGIN_MS : undefined);
      return line.ask(op, params);
    };
    const exchange = () => {
      this.#extend(line, LOGIN_MS); // A token function may be slow as well.
      return this.#host.greet(send);
    };
    line.greet(exchange).then(
      (hello) => {
        if (line.error) return;
        this.#attempts.delete(line);
        this.reset();
        this.#endpoints.current = endpoint;
        this.#host.greeted(line, hello);
      },
      (error) => line.fail(error instanceof CoordinatorError ? error : lost(String(error))),
    );
    return line;
  }

  /** Give an attempt time for its next step, if it is its turn. */
  #extend(line: Line, ms = Math.max(PATIENCE_MIN_MS, Math.min(PATIENCE_MS, this.#host.shortestTtlMs() / 8))): void {
    if (line !== this.#awaited) return;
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
