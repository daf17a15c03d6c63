/**
 * The client's requests across all its connections: what to send, and who gets each answer. It has no socket
 * and no timer.
 *
 * A change that was sent and not answered is *in doubt*. It is resent under the same id, by which the cluster
 * applies it at most once. Any other request gets a new id for each attempt.
 */

import { CoordinatorError } from "../errors.ts";
import { backoff, now } from "../time.ts";

/** How many changes may be sent, counted from the oldest unanswered one. */
export const WINDOW_MAX = 256;
/** How long a member may leave a call unanswered before the client tries another; doubled after each move. */
const STUCK_MS = 4000;
const STUCK_DOUBLINGS_MAX = 4;
/** This refusal is the stored outcome of its id, so it proves that no attempt was applied. */
const OLD_AUTH_REVISION = "etcdserver: revision of auth store is old";
/** Refusals that a member may send before it looks up the outcome of an earlier attempt. */
const INCONCLUSIVE_CODES = [
  "unauthenticated",
  "permission_denied",
  "exhausted",
  "no_space",
  "topic_full",
  "request_too_large",
  "request_reused",
  "unknown_operation",
];

/**
 * What a broken connection does to a request: a `read` and a `change` are resent, a `once` fails, and a
 * `notice`, which gets no answer, is dropped.
 */
export type Mode = "read" | "change" | "once" | "notice";

export interface Request {
  op: string;
  mode: Mode;
  /** Returns the parameters as JSON; called whenever the request gets a new id. */
  params(): string;
  timeoutMs: number;
  resolve(result: unknown, revision: number): void;
  reject(error: unknown): void;
  /** Set if the request opens a stream. After `resolve`, `reject` reports the end of the stream. */
  item?(item: unknown): void;
}

/** A request, and the state of its attempts. */
export class Call {
  static #count = 0;
  readonly order = Call.#count++;
  readonly request: Request;
  readonly deadline: number;
  /** 0 while no member can know the request. */
  id = 0;
  params = "";
  /** When it was sent, while its answer is awaited on this connection. */
  sentAt: number | undefined;
  retryAt = 0;
  refusals = 0;
  moves = 0;
  refusal: CoordinatorError | undefined;
  isInDoubt = false;
  wasReauthenticated = false;

  constructor(request: Request) {
    this.request = request;
    this.deadline = now() + request.timeoutMs;
  }

  get isChange(): boolean {
    return this.request.mode === "change";
  }

  /** Whether an attempt may have changed something. */
  get mayBeApplied(): boolean {
    return this.isChange && (this.isInDoubt || this.sentAt !== undefined);
  }
}

export class Conversation {
  /** The id of this connection's greeting; the member knows that lower ids may be retries. */
  helloId = 0;
  /** Whether the cluster has forgotten this client, which must greet again before its next change. */
  isForgotten = false;
  #nextId = 1;
  /** Every call that has not been answered. */
  readonly #pending = new Set<Call>();
  readonly #byId = new Map<number, Call>();
  readonly #streams = new Map<number, Call>();
  /** The ids of the changes that were sent since the oldest unanswered one. */
  #window: number[] = [];
  /** Changes to send, in the order in which they were made. */
  #changes = new Set<Call>();
  #areChangesSorted = true;
  /** Other requests to send. They overtake changes that have to wait. */
  readonly #others = new Set<Call>();

  /** The id below which the cluster may forget the outcomes of changes. */
  get floor(): number {
    while (this.#window[0] !== undefined && !this.#byId.has(this.#window[0])) this.#window.shift();
    return this.#window[0] ?? this.#nextId;
  }

  /** Whether a change awaits its answer on this connection. */
  get awaitsChanges(): boolean {
    return this.#window.some((id) => this.#byId.get(id)?.sentAt !== undefined);
  }

  /** Queue a request. */
  add(request: Request): Call {
    const call = new Call(request);
    this.#pending.add(call);
    (call.isChange ? this.#changes : this.#others).add(call);
    return call;
  }

  /** Yield the requests other than changes that are due. */
  *dueOthers(): Generator<Call> {
    const time = now();
    for (const call of this.#others) if (call.retryAt <= time) yield call;
  }

  /** Yield the changes that are due and fit into the window. None overtakes an earlier one. */
  *dueChanges(windowSize: number): Generator<Call> {
    if (!this.#areChangesSorted) {
      // Those that have an id go first: the window does not move on until they are answered.
      this.#changes = new Set([...this.#changes].sort((a, b) => Number(!a.id) - Number(!b.id) || a.order - b.order));
      this.#areChangesSorted = true;
    }
    const time = now();
    for (const call of this.#changes) {
      const isFull = this.floor < this.#nextId && this.#window.length >= windowSize;
      if (call.retryAt > time || (!call.id && isFull)) return;
      yield call;
    }
  }

  /** Record that a call is being sent, and return it as JSON. `sentMs` is the time on the member's clock. */
  send(call: Call, sentMs: number): string {
    const { request } = call;
    const floor = this.floor;
    if (!call.id) {
      call.params = request.params();
      call.id = this.#nextId++;
      if (call.isChange) this.#window.push(call.id);
    }
    call.sentAt = now();
    this.#changes.delete(call);
    this.#others.delete(call);
    this.#byId.set(call.id, call);
    if (request.item) this.#streams.set(call.id, call);
    if (request.op === "hello") this.helloId = call.id;
    if (request.mode === "notice") this.#settle(call);
    const time = sentMs ? `,"sent_ms":${sentMs}` : "";
    return `{"id":${call.id},"op":${JSON.stringify(request.op)},"params":${call.params},"floor":${floor}${time}}`;
  }

  /** Whether the member has a stream for this call on the present connection. */
  isStreaming(call: Call): boolean {
    return this.#streams.get(call.id) === call;
  }

  /** Whether an id is that of a request that presents the credential. */
  isLogin(id: number): boolean {
    const op = this.#byId.get(id)?.request.op;
    return op === "auth.login" || op === "auth.reauthenticate";
  }

  /** Stop tracking a call and its stream. */
  remove(call: Call): void {
    this.#settle(call);
    this.#streams.delete(call.id);
  }

  /** Fail a call for a reason that says nothing about its attempts so far. */
  fail(call: Call, error: unknown): void {
    if (!this.#pending.has(call) && !this.isStreaming(call)) return;
    const isUnknown = this.#pending.has(call) && call.mayBeApplied;
    this.remove(call);
    call.request.reject(isUnknown ? outcomeUnknown(error) : error);
  }

  /** Fail the calls that wait to be sent. */
  failWaiting(error: unknown): void {
    for (const call of [...this.#changes, ...this.#others]) this.fail(call, error);
  }

  /** Fail all calls and streams. */
  failAll(error: unknown): void {
    for (const call of [...this.#pending, ...this.#streams.values()]) this.fail(call, error);
  }

  onResult(id: number, result: unknown, revision: number): void {
    const call = this.#byId.get(id);
    if (!call) return;
    this.#settle(call);
    call.request.resolve(result, revision);
  }

  onItem(id: number, item: unknown): void {
    this.#streams.get(id)?.request.item?.(item);
  }

  /** Retry or fail a refused call. With `willReauthenticate`, a new token may fix the refusal. */
  onError(id: number, error: CoordinatorError, willReauthenticate: boolean): void {
    const call = this.#byId.get(id) ?? this.#streams.get(id);
    if (!call) return;
    call.sentAt = undefined;
    const isConclusive = id < this.helloId;
    if (isConclusive && error.message === OLD_AUTH_REVISION) call.isInDoubt = false;

    if (!this.#pending.has(call) || !this.#isResent(call)) {
      this.remove(call);
      call.request.reject(error);
    } else if (willReauthenticate && !call.wasReauthenticated) {
      call.wasReauthenticated = true;
      this.#retry(call, error);
    } else if (call.isChange && error.code === "outcome_unknown" && "client" in error.details) {
      this.isForgotten = true; // This attempt was not applied.
      this.#retry(call, new CoordinatorError("unavailable", "the client is registering again"));
    } else if (error.retryable || error.details.ask_again) {
      call.isInDoubt ||= call.isChange && !error.notApplied;
      call.retryAt = now() + backoff(++call.refusals);
      this.#retry(call, error);
    } else {
      const isUnknown = call.isInDoubt && !isConclusive && INCONCLUSIVE_CODES.includes(error.code);
      this.remove(call);
      call.request.reject(isUnknown ? outcomeUnknown(error) : error);
    }
  }

  /** Queue again what can be resent on the next connection, and fail the rest, including all streams. */
  onDisconnect(error: CoordinatorError): void {
    const ended = [...this.#streams.values()].filter((call) => !this.#pending.has(call));
    for (const call of [...this.#pending]) {
      const wasSent = call.sentAt !== undefined;
      if (call.request.mode === "once" || call.request.mode === "notice" || (wasSent && !this.#isResent(call))) {
        ended.push(call);
      } else if (wasSent) {
        call.isInDoubt = call.isChange;
        call.sentAt = undefined;
        this.#retry(call, undefined);
      }
    }
    for (const call of ended) this.fail(call, error);
  }

  /** The cluster has registered the client. Unless it still knew it, it can't recognize retries. */
  onRegistered(isResumed: boolean): void {
    this.isForgotten = false;
    if (isResumed) return;
    const error = new CoordinatorError("connection_lost", "the cluster no longer recognizes this client");
    for (const call of [...this.#changes]) if (call.isInDoubt) this.fail(call, error);
  }

  /** End the pauses before retries, as their cause is gone. */
  retryNow(): void {
    for (const call of this.#pending) call.retryAt = 0;
  }

  /** Fail the calls whose time is up; `obstacle` is what keeps the client from sending, if anything. */
  expire(obstacle: () => CoordinatorError | undefined): void {
    const time = now();
    for (const call of this.#pending) {
      if (time < call.deadline) continue;
      const code = call.sentAt === undefined ? "connect_failed" : "connection_lost";
      const silence = new CoordinatorError(code, `no response within ${call.request.timeoutMs} ms`);
      this.fail(call, obstacle() ?? call.refusal ?? silence);
    }
  }

  /** Whether the member has left a call unanswered for too long; counts a move for each such call. */
  checkStuck(): boolean {
    const time = now();
    let isStuck = false;
    for (const call of this.#byId.values()) {
      const limit = STUCK_MS * 2 ** Math.min(call.moves, STUCK_DOUBLINGS_MAX);
      if (call.request.mode !== "once" && time - (call.sentAt ?? time) >= limit) {
        call.moves++;
        isStuck = true;
      }
    }
    return isStuck;
  }

  /** A stream that only reads is not resent, because only its reader knows where it has to resume. */
  #isResent({ request }: Call): boolean {
    return request.mode === "change" || (request.mode === "read" && !request.item);
  }

  #retry(call: Call, refusal: CoordinatorError | undefined): void {
    call.refusal = refusal;
    this.#streams.delete(call.id);
    if (!call.isInDoubt) {
      this.#byId.delete(call.id);
      call.id = 0;
    }
    (call.isChange ? this.#changes : this.#others).add(call);
    if (call.isChange) this.#areChangesSorted = false;
  }

  #settle(call: Call): void {
    this.#pending.delete(call);
    this.#changes.delete(call);
    this.#others.delete(call);
    this.#byId.delete(call.id);
  }
}

function outcomeUnknown(cause: unknown): CoordinatorError {
  const reason = cause instanceof Error ? cause.message : String(cause);
  return new CoordinatorError("outcome_unknown", `the change may have been applied: ${reason}`, {}, { cause });
}
