/** Fair, fenced locks, in the shape of the Web Locks API. */

import type { Context, ReadOptions } from "./context.ts";
import { hasCode, invalid } from "./errors.ts";
import type { LockHolder, LockWaiter } from "./generated/protocol.ts";
import { type Grant, type GrantOptions, optionsAndCallback, type Ticket } from "./grants.ts";
import { checkOptions, GRANT_OPTIONS, READ_OPTIONS } from "./options.ts";
import { acquire } from "./waiting.ts";

export type LockMode = "exclusive" | "shared";

export interface LockOptions extends GrantOptions {
  /** Shared holders exclude only exclusive ones. Default: `exclusive`. */
  mode?: LockMode | undefined;
  /** Do not wait: if the lock can't be granted at once, call the callback with null. */
  ifAvailable?: boolean | undefined;
  /** How long after the grant the lock is lost, even if the callback is stuck. Default: no limit. */
  timeLimitMs?: number | undefined;
  /** Why it is taken; shown to operators. */
  reason?: string | undefined;
}

const LOCK_OPTIONS = { ...GRANT_OPTIONS, mode: true, ifAvailable: true, timeLimitMs: true, reason: true };

/** A lock, while its callback runs. */
export interface Lock extends Grant {
  readonly mode: LockMode;
  /**
   * Restart the time limit from now, with `timeLimitMs` or else the limit of the request. This sends nothing, and
   * throws like `throwIfLost`.
   */
  extend(timeLimitMs?: number): void;
}

/** A holder of a lock, or a waiter for it. */
export interface LockParty {
  mode: LockMode;
  session: string;
  application: string;
  host: string;
  pid: number;
  reason: string;
  since: Date;
}

export interface LockState {
  holders: (LockParty & { token: number })[];
  /** The first 1,000 waiters, in the order in which they will be granted. */
  queue: LockParty[];
}

type WaitingLockOptions = LockOptions & { ifAvailable?: false | undefined };
type Callback<L, T> = (lock: L) => T | Promise<T>;

/** `client.locks`. */
export class Locks {
  readonly #context: Context;

  constructor(context: Context) {
    this.#context = context;
  }

  /**
   * Wait for a lock, run the callback, and release the lock when the callback has settled.
   *
   * A callback can't be cancelled from outside: pass `lock.signal` to its work, and `guard: lock` to its writes.
   * Locks are not reentrant.
   *
   * The release needs no permission. Like a cancellation or a deregistration, it is retried in the background after a
   * temporary refusal, such as `no_space`.
   *
   * @returns What the callback returns. Rejects with `lock_lost` if the lock was lost while the callback ran.
   */
  request<T>(name: string, callback: Callback<Lock, T>): Promise<T>;
  request<T>(name: string, options: WaitingLockOptions, callback: Callback<Lock, T>): Promise<T>;
  request<T>(name: string, options: LockOptions, callback: Callback<Lock | null, T>): Promise<T>;
  async request<T>(name: string, ...given: unknown[]): Promise<T> {
    const [options, callback] = optionsAndCallback<LockOptions, Callback<Lock, T>>(given);
    checkOptions("locks.request", options, LOCK_OPTIONS);
    const { mode = "exclusive", ifAvailable, reason, timeLimitMs } = options;
    if (mode !== "exclusive" && mode !== "shared") throw invalid("mode", 'must be "exclusive" or "shared"');
    if (ifAvailable && options.timeoutMs) throw invalid("ifAvailable", "cannot be combined with timeoutMs");
    if (timeLimitMs !== undefined) checkTimeLimit(timeLimitMs);
    let ticket: Ticket;
    try {
      const waiting = ifAvailable ? { ...options, timeoutMs: 0 } : options;
      ticket = await acquire(this.#context, "locks", name, { shared: mode === "shared", reason }, waiting);
    } catch (error) {
      if (ifAvailable && hasCode(error, "acquire_timeout")) return (callback as Callback<Lock | null, T>)(null);
      throw error;
    }
    if (timeLimitMs !== undefined) ticket.setTimeLimit(timeLimitMs);
    const extend = (ms = timeLimitMs) => {
      if (ms !== undefined) checkTimeLimit(ms);
      ticket.grant.throwIfLost();
      ticket.setTimeLimit(ms);
    };
    return ticket.hold(() => callback(Object.assign(ticket.grant, { mode, extend })));
  }

  /** Read who holds a lock, and who waits for it. */
  async query(name: string, options: ReadOptions = {}): Promise<LockState> {
    checkOptions("locks.query", options, READ_OPTIONS);
    const { connection, namespace } = this.#context;
    const lock = await connection.call("locks.get", { namespace, name, serializable: options.serializable }, options);
    return {
      holders: lock.holders.map((holder) => ({ ...toParty(holder, lock.shared), token: holder.token })),
      queue: lock.queue.map((waiter) => toParty(waiter, waiter.shared)),
    };
  }
}

function checkTimeLimit(ms: number): void {
  if (!(Number.isFinite(ms) && ms > 0)) {
    throw invalid("timeLimitMs", `must be a positive, finite number of milliseconds, got ${String(ms)}`);
  }
}

function toParty(party: LockHolder | LockWaiter, isShared: boolean): LockParty {
  const { session, application, host, pid, reason } = party;
  const mode = isShared ? "shared" : "exclusive";
  return { mode, session, application, host, pid, reason, since: new Date(party.since_ms) };
}
