/** The life cycle that locks and leaderships share: queued, held, then released or lost. */

import type { CallOptions, Connection, StreamHandle, StreamHandlers } from "./connection/connection.ts";
import type { Params } from "./connection/messages.ts";
import type { Context } from "./context.ts";
import { CoordinatorError, hasCode, ignore, invalid } from "./errors.ts";
import type { Guard, TicketState } from "./generated/protocol.ts";
import { refreshingController } from "./lifetime.ts";
import { randomId } from "./platform.ts";
import { checkSession, LEAVE_MS, type RenewedSession, type Session, type SessionPool } from "./sessions.ts";
import { abortable, after, backoff, checkDuration, now, sleep, type Timer, within } from "./time.ts";

/** The cluster enforces the timeout of a wait. This is how much longer the client waits for its answer. */
const GRACE_MS = 10_000;

const KINDS = {
  locks: { noun: "lock", acquire: "locks.acquire", release: "locks.release", lost: "lock_lost" },
  elections: {
    noun: "leadership",
    acquire: "elections.campaign",
    release: "elections.resign",
    lost: "leadership_lost",
  },
} as const;

type Kind = keyof typeof KINDS;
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
  /** Aborts when the grant is lost or released. If it could not be renewed, before the next holder is granted. */
  readonly signal: AbortSignal;
  /** Whether it is certainly held at this moment. */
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
  readonly #place: { namespace: string; name: string };
  readonly #controller = refreshingController(() => this.#session.alive);
  #state: "waiting" | "held" | "ended" = "waiting";
  #token = 0;
  #loss: CoordinatorError | undefined;
  #outcome: { resolve(): void; reject(error: unknown): void } = { resolve: ignore, reject: ignore };
  #stream: StreamHandle | undefined;
  /** Resolves when the request that joins the queue has been answered. */
  #answered: Promise<void> = Promise.resolve();
  #mayExist = false;
  #failures = 0;
  #timer: Timer | undefined;
  #detach: () => void = ignore;

  constructor(context: Context, kind: Kind, name: string, session: RenewedSession) {
    this.#kind = kind;
    this.#session = session;
    this.#pool = context.sessions;
    this.#leaveSession = session.addTicket();
    this.#place = { namespace: context.namespace, name };
    const { signal } = this.#controller;
    const token = () => {
      void session.alive; // Like every use, this checks the deadline.
      return this.#token;
    };
    this.grant = {
      name,
      signal,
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

  get #title(): string {
    return `${KINDS[this.#kind].noun} ${JSON.stringify(this.#place.name)}`;
  }

  /** Join the queue and wait for the grant. If the wait fails, the ticket leaves the queue. */
  async acquire(extra: object, deadline: number, signal: AbortSignal | undefined): Promise<void> {
    const outcome = new Promise<void>((resolve, reject) => (this.#outcome = { resolve, reject }));
    const giveUp = after(deadline + GRACE_MS - now(), () => {
      if (now() >= deadline) this.#outcome.reject(noAnswer(this.#session.connection));
    });
    this.#detach = this.#session.attach((error) => this.#onSessionLost(error));
    this.#join(extra, deadline);
    try {
      await abortable(outcome, signal);
      signal?.throwIfAborted();
      this.grant.throwIfLost();
    } catch (error) {
      await within(LEAVE_MS, this.#leaveQueue().finally(this.#leaveSession));
      throw error;
    } finally {
      clearTimeout(giveUp);
    }
  }

  /** Run the callback, then release. Fails if the grant was lost meanwhile, even if the callback succeeded. */
  async hold<T>(callback: () => T | Promise<T>): Promise<T> {
    let result: T;
    try {
      result = await callback();
    } catch (error) {
      await this.#release().catch(ignore); // The callback's error matters more.
      const isCausedByLoss = error instanceof Error && error.name === "AbortError";
      throw (isCausedByLoss && this.#loss) || error;
    }
    await this.#release();
    if (this.#loss) throw this.#loss;
    return result;
  }

  /** Record that the grant has ended without the holder's consent. */
  lose(reason: string): void {
    if (this.#state !== "held") return;
    this.#loss = this.#lossError(reason);
    this.#end(this.#loss);
  }

  #join(extra: object, deadline: number): void {
    const params = () => ({
      ...this.#place,
      ...extra,
      session: this.#session.id,
      owner: this.#id,
      ticket: this.#id,
      timeout_ms: deadline === Infinity ? null : Math.max(0, Math.ceil(deadline - now())),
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
    const params = { ...this.#place, ticket: this.#id, follow: true };
    const options = { timeoutMs: Infinity, resumes: true };
    this.#stream = this.#session.connection.stream(`${this.#kind}.ticket`, params, handlers, options);
  }

  #onState({ state, token, reason }: TicketState): void {
    this.#failures = 0;
    this.#mayExist = state === "queued" || state === "granted";
    if (!this.#mayExist) this.#onGone(reason || state);
    else if (state === "granted" && this.#state === "waiting") {
      this.#state = "held";
      this.#token = token;
      this.#outcome.resolve();
    }
  }

  #onStreamEnd(error: CoordinatorError): void {
    if (this.#state === "ended") return;
    if (error.code === "not_found") this.#onGone("the ticket no longer exists in the cluster");
    else if (this.#state === "waiting" && !error.retryable && (this.#failures || error.code !== "unauthenticated")) {
      this.#outcome.reject(error);
    } else this.#timer = after(backoff(++this.#failures), () => this.#follow());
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
    if (!this.#pool.closing.aborted) this.#sendRelease().catch(ignore);
  }

  #end(reason: CoordinatorError | undefined): void {
    this.#state = "ended";
    this.#detach();
    clearTimeout(this.#timer);
    if (!this.#stream?.mayBeApplied) this.#stream?.cancel();
    this.#controller.abort(reason);
  }

  async #leaveQueue(): Promise<void> {
    const isUnanswered = this.#stream?.mayBeApplied;
    this.#end(undefined);
    if (!this.#session.alive) return this.#stream?.cancel(); // The ticket ends with the session.
    if (isUnanswered) await this.#answered; // A cancellation must not overtake the request.
    if (!this.#mayExist) return;
    const params = { ...this.#place, ticket: this.#id };
    await this.#persist(() => this.#session.connection.call(`${this.#kind}.cancel`, params)).catch(ignore);
  }

  async #release(): Promise<void> {
    if (!this.grant.held) return this.#leaveSession();
    this.#end(new CoordinatorError("not_held", `${this.#title} has been released`));
    try {
      await within(LEAVE_MS, this.#sendRelease().finally(this.#leaveSession));
    } catch (error) {
      if (hasCode(error, "not_held", "session_not_found")) this.#loss = this.#lossError(error.message);
      else if (!hasCode(error, "client_closed")) throw error;
    }
  }

  #sendRelease(): Promise<void> {
    return this.#persist(() => this.#session.connection.call(KINDS[this.#kind].release, this.proof));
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
        // Only the end of its session can free the ticket now, and a shared one would be renewed for ever.
        if (error.code === "permission_denied") this.#pool.retire(this.#session);
        if (!error.retryable && !hasCode(error, "outcome_unknown", "exhausted", "unauthenticated")) throw error;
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

/** Wait for a grant. `extra` has the parameters that are particular to its kind. */
export async function acquire(
  context: Context,
  kind: Kind,
  name: string,
  extra: object,
  { signal, timeoutMs, ttlMs, session: own }: GrantOptions,
): Promise<Ticket> {
  checkDuration("timeoutMs", timeoutMs);
  const given = checkSession(own);
  const deadline = now() + (timeoutMs ?? Infinity);
  for (;;) {
    signal?.throwIfAborted();
    const session = given ?? (await abortable(sharedSession(context, ttlMs, deadline), signal));
    if (!given && !session.alive) continue; // It was retired before this request could use it.
    session.signal.throwIfAborted();
    const ticket = new Ticket(context, kind, name, session);
    try {
      await ticket.acquire(extra, deadline, signal);
      return ticket;
    } catch (error) {
      if (hasCode(error, "acquire_timeout") && now() < deadline) {
        await session.verify(); // The end of a session also ends its tickets before their time.
        session.signal.throwIfAborted();
      }
      if (!hasCode(error, "session_not_found")) throw error;
      session.lose(error.message);
      if (given) throw error;
    }
  }
}

async function sharedSession(context: Context, ttlMs: number | undefined, deadline: number): Promise<RenewedSession> {
  const session = await within(deadline + GRACE_MS - now(), context.sessions.shared(ttlMs));
  if (session) return session;
  throw noAnswer(context.connection);
}

/** Unlike `acquire_timeout`, this error does not claim that somebody else holds the grant. */
function noAnswer(connection: Connection): CoordinatorError {
  return connection.obstacle ?? new CoordinatorError("connect_failed", "the cluster did not respond in time");
}

/** Send a write with the guard of a grant, if there is one. A refused guard also ends the grant. */
export async function guarded<T>(grant: Grant | undefined, write: (guard?: Guard) => Promise<T>): Promise<T> {
  if (grant === undefined) return write();
  const ticket = grant && tickets.get(grant.signal);
  if (!ticket) throw invalid("guard", "must be a Lock or Leadership object");
  if (!ticket.grant.held) {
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
export function optionsAndCallback<O extends object, C>(second: O | C, third: C | undefined): [Partial<O>, C] {
  const [options, callback] = typeof second === "function" ? [{}, second] : [second ?? {}, third];
  if (typeof callback !== "function") throw invalid("callback", "must be a function");
  return [options as Partial<O>, callback as C];
}
