/** The life cycle that locks and leaderships share: queued, held, then released or lost. */

import type { CallOptions, StreamHandle, StreamHandlers } from "./connection/connection.ts";
import type { Params } from "./connection/messages.ts";
import type { Context } from "./context.ts";
import { CoordinatorError, hasCode, ignore, invalid, isTemporary, warnIfDenied } from "./errors.ts";
import type { Guard, TicketState } from "./generated/protocol.ts";
import { refreshingController } from "./lifetime.ts";
import { randomId, warn } from "./platform.ts";
import { LEAVE_MS, marginMs, type RenewedSession, type Session, type SessionPool } from "./sessions.ts";
import { abortable, after, afterInBackground, at, backoff, now, sleep, type Timer, within } from "./time.ts";

/** How long a failed wait gives its ticket to leave the queue. After that, it leaves in the background. */
const CANCEL_MS = 250;
/** How long after the deadline the cluster may still report the timeout itself, because it can name the holder. */
export const EXPLAIN_MS = 250;
/** How long a callback may clean up after a loss before it is reported. */
export const CLEANUP_MS = 20_000;
/** How often a holder reads its ticket while its member has reached a limit on streams. */
const POLL_MS = 1000;

const KINDS = {
  locks: { noun: "lock", acquire: "locks.acquire", release: "locks.release", lost: "lock_lost" },
  elections: {
    noun: "leadership",
    acquire: "elections.campaign",
    release: "elections.resign",
    lost: "leadership_lost",
  },
} as const;

export type Kind = keyof typeof KINDS;
type AcquireOperation = (typeof KINDS)[Kind]["acquire"];

export interface GrantOptions {
  /** Stops waiting and leaves the queue. It has no effect after the grant. */
  signal?: AbortSignal | undefined;
  /** How long to wait before failing with `acquire_timeout`; 0 does not wait. Default: no limit. */
  timeoutMs?: number | undefined;
  /** How long the grant outlives a process that has died. Default: 10,000. */
  ttlMs?: number | undefined;
  /** A session from `client.sessions.open` to hold it, instead of the shared one for `ttlMs`. */
  session?: Session | undefined;
}

/** A lock or leadership, while its callback runs. */
export interface Grant {
  readonly name: string;
  /** The fencing token, which is higher than that of every earlier grant. */
  readonly token: number;
  /**
   * Aborts when the grant is lost or released, or its client or session begins to close. If it could not be renewed,
   * this happens before the next holder is granted.
   */
  readonly signal: AbortSignal;
  /**
   * Aborts when the holder is asked to hand over, and `reason.message` says why. The grant is still held. If the
   * request is withdrawn, this property has a new signal.
   */
  readonly handOverSignal: AbortSignal;
  /** Whether `signal` has not aborted, so that it is certainly held at this moment. */
  readonly held: boolean;
  /** Throw unless it is still held. This only reads the clock; a write is safe only with `guard`. */
  throwIfLost(): void;
}

export interface WriteOptions extends CallOptions {
  /** Write only while this lock or leadership is held; otherwise fail with `guard_failed`. */
  guard?: Grant | undefined;
}

/** A place in a queue, and the grant that it becomes. */
export class Ticket {
  /** What the callback sees. */
  readonly grant: Grant;
  readonly #kind: Kind;
  readonly #session: RenewedSession;
  readonly #pool: SessionPool;
  /** Called once, when the ticket has no more requests to send. */
  readonly #leaveSession: () => void;
  /** Names both the ticket and its owner, so that every request is an owner of its own. */
  readonly #id = randomId();
  /** The prefix spares the cluster a record of its end, because retries have request ids. */
  readonly #ticket: string;
  readonly #place: { namespace: string; name: string };
  readonly #controller = refreshingController(() => this.isHeld);
  readonly #deadline: number;
  #handOver = new AbortController();
  #state: "waiting" | "held" | "ended" = "waiting";
  #token = 0;
  #loss: CoordinatorError | undefined;
  #outcome: { resolve(): void; reject(error: unknown): void } = { resolve: ignore, reject: ignore };
  #stream: StreamHandle | undefined;
  /** Resolves when the request that joins the queue has been answered. */
  #answered: Promise<void> = Promise.resolve();
  #mayExist = false;
  /** Whether the cluster has last reported the ticket as queued. */
  #isQueued = false;
  #failures = 0;
  /** When the stream first failed since the cluster last reported the ticket. */
  #failingSince: number | undefined;
  #timer: Timer | undefined;
  /** Reports a callback that continues after its loss. */
  #overrunTimer: Timer | undefined;
  /** Releases a grant that was given up, if its callback does not end first. */
  #passOnTimer: Timer | undefined;
  /** The running time limit. */
  #countdown: { deadline: number; expire(): void; cancel(): void } | undefined;
  #detach: () => void = ignore;
  #onEnd: () => void = ignore;

  constructor(context: Context, kind: Kind, name: string, session: RenewedSession, deadline: number, hasFailed = false) {
    // Members report an election whose candidates keep returning with this mark.
    this.#ticket = `sdk-${hasFailed ? "failed-" : ""}${this.#id}`;
    this.#deadline = deadline;
    this.#kind = kind;
    this.#session = session;
    this.#pool = context.sessions;
    this.#leaveSession = session.addTicket((error) => this.#stop(error));
    this.#place = { namespace: context.namespace, name };
    const { signal } = this.#controller;
    const token = () => {
      void session.alive; // Like every use, this checks the deadline.
      return this.#token;
    };
    const handOverSignal = () => this.#handOver.signal;
    this.grant = {
      name,
      signal,
      get handOverSignal() {
        return handOverSignal();
      },
      get token() {
        return token();
      },
      get held() {
        return !signal.aborted;
      },
      throwIfLost: () => signal.throwIfAborted(),
    };
    tickets.set(signal, this);
  }

  /** The fields by which the holder proves its grant. */
  get proof(): Omit<Guard, "kind"> {
    return { ...this.#place, session: this.#session.id, owner: this.#id, token: this.#token };
  }

  get guard(): Guard {
    return { kind: this.#kind, ...this.proof };
  }

  /** Unlike `grant.held`, this stays true while a closing session waits for the callback. */
  get isHeld(): boolean {
    // The timer is late if the event loop was blocked.
    if (this.#countdown && now() >= this.#countdown.deadline) this.#countdown.expire();
    return this.#session.alive && this.#state === "held";
  }

  get #title(): string {
    return `${KINDS[this.#kind].noun} ${JSON.stringify(this.#place.name)}`;
  }

  /** Join the queue and wait for the grant. If the wait fails, the ticket leaves the queue. */
  async acquire(extra: object, signal: AbortSignal): Promise<void> {
    const outcome = new Promise<void>((resolve, reject) => (this.#outcome = { resolve, reject }));
    this.#detach = this.#session.attach((error) => this.#onSessionLost(error));
    this.#join(extra);
    try {
      await abortable(outcome, signal);
      signal.throwIfAborted();
      this.grant.throwIfLost();
    } catch (error) {
      await within(CANCEL_MS, this.#leaveQueue().finally(this.#leaveSession));
      throw error;
    }
  }

  /** Fail the wait if the ticket is known to be queued, and its time is up. */
  checkDeadline(): void {
    if (this.#isQueued && now() >= this.#deadline + EXPLAIN_MS) this.#outcome.reject(this.#notGranted("timeout"));
  }

  /** Run the callback, then release. Fails if the grant was lost meanwhile, even if the callback succeeded. */
  async hold<T>(callback: () => T | Promise<T>): Promise<T> {
    let result: T;
    try {
      result = await callback();
    } catch (error) {
      const interruption: unknown = this.grant.signal.reason;
      await this.#release().catch(ignore); // The callback's error matters more.
      // Not `instanceof`: under Jest, Node's own errors belong to another realm.
      const isAbort = (error as Error | undefined)?.name === "AbortError";
      throw (isAbort && (this.#loss ?? interruption)) || error;
    }
    await this.#release();
    if (this.#loss) throw this.#loss;
    return result;
  }

  /** Lose the grant `ms` from now. Undefined sets no limit. */
  setTimeLimit(ms: number | undefined): void {
    this.#countdown?.cancel();
    this.#countdown = undefined;
    if (ms === undefined || this.#state !== "held") return;
    const deadline = now() + ms;
    const expire = () => this.#giveUp(`it exceeded its time limit of ${ms} ms`);
    this.#countdown = { deadline, expire, cancel: at(deadline, expire) };
  }

  /** Lose the grant. It passes on when the callback has ended, or else as late as in a partition. */
  #giveUp(reason: string): void {
    this.#passOnTimer ??= after(marginMs(this.#session.ttlMs), () => this.#passOn());
    this.lose(reason);
  }

  #passOn(): void {
    if (this.#passOnTimer === undefined) return;
    clearTimeout(this.#passOnTimer);
    this.#passOnTimer = undefined;
    this.#sendRelease().catch(ignore);
    this.#onEnd();
  }

  /** Record that the grant has ended without the holder's consent. */
  lose(reason: string): void {
    if (this.#state !== "held") return;
    this.#loss = this.#lossError(reason);
    const warning =
      `${this.#loss.message}. Its callback is still running ${CLEANUP_MS / 1000} s later; ` +
      "pass `signal` to its work, and `guard` to its writes";
    this.#overrunTimer = afterInBackground(CLEANUP_MS, () => warn(warning));
    this.#end(this.#loss);
  }

  /** Ask the callback to stop. The cluster keeps the grant until it has. */
  interrupt(reason: string): void {
    this.#controller.abort(this.#lossError(reason));
  }

  /** End the wait, or ask the callback to stop. In that case, return a promise for the end of the grant. */
  #stop(error: CoordinatorError): Promise<void> | void {
    if (this.#state !== "held" && this.#passOnTimer === undefined) return this.#outcome.reject(error);
    return new Promise((resolve) => {
      this.#onEnd = resolve;
      this.interrupt(error.message);
    });
  }

  #join(extra: object): void {
    const params = () => ({
      ...this.#place,
      ...extra,
      session: this.#session.id,
      owner: this.#id,
      ticket: this.#ticket,
      // This removes the ticket of a client that is paused or cut off at its deadline.
      timeout_ms: this.#deadline === Infinity ? null : Math.max(0, Math.ceil(this.#deadline - now())),
      follow: true,
    });
    this.#answered = new Promise((answered) => {
      const handlers: StreamHandlers<AcquireOperation> = {
        opened: (ticket) => {
          answered();
          this.#onState(ticket);
          if (this.#state === "ended") this.#stream?.cancel(); // It was left open for this answer.
        },
        item: (ticket) => this.#onState(ticket),
        ended: (error) => {
          answered();
          this.#mayExist ||= !error.notApplied;
          if (this.#mayExist) this.#onStreamEnd(error);
          else this.#outcome.reject(error);
        },
      };
      // The life of the session limits the retries.
      const op = KINDS[this.#kind].acquire;
      this.#stream = this.#session.connection.stream(op, params as () => Params<typeof op>, handlers, {
        timeoutMs: Infinity,
        resumes: true,
      });
    });
  }

  /** Follow the ticket again after its stream broke. It has kept its place in the queue. */
  #follow(): void {
    const handlers: StreamHandlers<`${Kind}.ticket`> = {
      opened: (ticket) => this.#onState(ticket),
      item: (ticket) => this.#onState(ticket),
      ended: (error) => this.#onStreamEnd(error),
    };
    const params = { ...this.#place, ticket: this.#ticket, follow: true };
    const options = { timeoutMs: Infinity, resumes: true };
    this.#stream = this.#session.connection.stream(`${this.#kind}.ticket`, params, handlers, options);
  }

  #onState({ state, token, reason }: TicketState): void {
    this.#failures = 0;
    this.#failingSince = undefined;
    this.#isQueued = state === "queued";
    this.#mayExist = this.#isQueued || state === "granted";
    if (!this.#mayExist) return this.#onGone(reason || state);
    if (this.#isQueued) return this.checkDeadline();
    if (this.#state === "waiting") {
      this.#state = "held";
      this.#token = token;
      this.#outcome.resolve();
    }
    if (reason) this.#handOver.abort(new DOMException(reason, "AbortError"));
    else if (this.#handOver.signal.aborted) this.#handOver = new AbortController();
  }

  #onStreamEnd(error: CoordinatorError): void {
    if (this.#state === "ended") return;
    if (this.#state === "held") warnIfDenied(`${this.#kind}.ticket`, error);
    if (error.code === "not_found") this.#onGone("the ticket no longer exists in the cluster");
    else if (this.#state === "waiting" && !error.retryable && (this.#failures || error.code !== "unauthenticated")) {
      this.#outcome.reject(error);
    } else if (this.#isUnobservable(error)) this.#giveUp(`its state can no longer be read: ${error.message}`);
    else if (error.code === "exhausted") this.#timer = after(POLL_MS, () => this.#poll());
    else this.#timer = after(backoff(++this.#failures), () => this.#follow());
  }

  /** Record a failure, and return whether the holder could have missed a forced release for a whole TTL. */
  #isUnobservable(error: CoordinatorError): boolean {
    if (this.#state !== "held" || error.retryable) return false; // The session's deadline covers outages.
    this.#failingSince ??= now();
    return now() - this.#failingSince >= this.#session.ttlMs;
  }

  /** Read the ticket without a stream, because the member has too many. Then try to follow it again. */
  #poll(): void {
    const params = { ...this.#place, ticket: this.#ticket };
    this.#session.connection.call(`${this.#kind}.ticket`, params).then(
      (ticket) => {
        if (this.#state === "held") this.#onState(ticket);
        if (this.#state === "held") this.#follow();
      },
      (error: CoordinatorError) => this.#onStreamEnd(error),
    );
  }

  #onGone(reason: string): void {
    this.lose(reason);
    this.#outcome.reject(this.#notGranted(reason));
  }

  #onSessionLost(error: CoordinatorError): void {
    this.#outcome.reject(this.#pool.closing.reason ?? error);
    if (this.#state !== "held") return;
    this.lose(error.message);
    // The session is not closed before its instances have moved; the next holder need not wait for that.
    const mustStay = this.#session.isLostEarly || this.#session.isLeftToExpire;
    if (!this.#pool.closing.aborted && !mustStay) this.#sendRelease().catch(ignore);
  }

  #end(reason: CoordinatorError | undefined): void {
    this.#state = "ended";
    this.#detach();
    clearTimeout(this.#timer);
    if (this.#countdown) this.setTimeLimit(undefined);
    if (!this.#stream?.mayBeApplied) this.#stream?.cancel();
    this.#controller.abort(reason);
    if (this.#passOnTimer === undefined) this.#onEnd();
  }

  async #leaveQueue(): Promise<void> {
    clearTimeout(this.#overrunTimer); // The callback never starts.
    const isUnanswered = this.#stream?.mayBeApplied;
    this.#end(undefined);
    if (!this.#session.alive) return this.#stream?.cancel(); // The ticket ends with the session.
    if (isUnanswered) await this.#answered; // A cancellation must not overtake the request.
    if (!this.#mayExist) return;
    const params = { ...this.#place, ticket: this.#ticket };
    await this.#persist(() => this.#session.connection._callUnasked(`${this.#kind}.cancel`, params)).catch(ignore);
  }

  async #release(): Promise<void> {
    if (!this.isHeld) {
      clearTimeout(this.#overrunTimer);
      this.#passOn();
      return this.#leaveSession();
    }
    this.#end(new CoordinatorError("not_held", `${this.#title} has been released`));
    try {
      await within(LEAVE_MS, this.#sendRelease().finally(this.#leaveSession));
    } catch (error) {
      if (hasCode(error, "not_held", "session_not_found")) this.#loss = this.#lossError(error.message);
      else if (!hasCode(error, "client_closed")) throw error;
    }
  }

  #sendRelease(): Promise<void> {
    return this.#persist(() => this.#session.connection._callUnasked(KINDS[this.#kind].release, this.proof));
  }

  /** Repeat a request that frees the ticket until it is answered, or the end of the session does the same. */
  async #persist(send: () => Promise<unknown>): Promise<void> {
    for (let failures = 0; ; failures++) {
      try {
        await send();
        return;
      } catch (error) {
        if (!(error instanceof CoordinatorError)) throw error;
        if (failures && error.code === "not_held") return; // An earlier attempt was applied.
        if (!isTemporary(error)) throw error;
      }
      await sleep(backoff(failures + 1), this.#session.signal);
      if (!this.#session.alive) return;
    }
  }

  #lossError(reason: string): CoordinatorError {
    const details = { name: this.#place.name, reason };
    return new CoordinatorError(KINDS[this.#kind].lost, `${this.#title} was lost: ${reason}`, details);
  }

  #notGranted(reason: string): CoordinatorError {
    const details = { name: this.#place.name, reason };
    return new CoordinatorError("acquire_timeout", `${this.#title} was not granted: ${reason}`, details);
  }
}

/** The ticket of each grant, by its signal. */
const tickets = new WeakMap<AbortSignal, Ticket>();

/** Send a write with the guard of a grant, if there is one. A refused guard also ends the grant. */
export async function guarded<T>(grant: Grant | undefined, write: (guard?: Guard) => Promise<T>): Promise<T> {
  if (grant === undefined) return write();
  const ticket = grant && tickets.get(grant.signal);
  if (!ticket) throw invalid("guard", "must be a Lock or Leadership object");
  if (!ticket.isHeld) {
    const cause = grant.signal.reason as Error;
    throw new CoordinatorError("guard_failed", cause.message, { name: grant.name }, { cause });
  }
  try {
    return await write(ticket.guard);
  } catch (error) {
    if (hasCode(error, "guard_failed")) ticket.lose(error.message);
    throw error;
  }
}

/** Split the arguments of a method whose options may be left out before its callback. */
export function optionsAndCallback<O extends object, C>(given: unknown[]): [Partial<O>, C] {
  const [options, callback, ...rest] = typeof given[0] === "function" ? [{}, ...given] : given;
  if (typeof callback !== "function") throw invalid("callback", "must be a function");
  if (rest.some((extra) => extra !== undefined)) throw invalid("options", "must come before the callback");
  return [(options ?? {}) as Partial<O>, callback as C];
}
