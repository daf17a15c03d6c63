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
/** This refusal is the stored outcome of its id, so it proves that no attempt was applied. */
const OLD_AUTH_REVISION = "etcdserver: revision of auth store is old";
/** Refusals that a change gets only from the state machine, which stores them for all attempts. */
const STORED_CODES = [
  "generation_changed",
  "guard_failed",
  "lease_not_found",
  "limit_differs",
  "not_held",
  "sequence_differs",
  "session_not_found",
  "would_deadlock",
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
  /** Whether the owner of that stream continues it on the next connection. */
  resumes?: boolean | undefined;
}

/**
 * Where a call stands. The state alone decides which of the protocol state's tables hold the call.
 *
 * - `queued`: It waits to be sent, and no attempt can have been applied.
 * - `sent`: It awaits its answer on this connection.
 * - `queuedInDoubt` and `sentInDoubt`: The same, for a change of which an earlier attempt may have been applied.
 * - `streaming`: It has been answered, and its stream is open.
 * - `ended`: No table holds it.
 */
type State = "queued" | "sent" | "queuedInDoubt" | "sentInDoubt" | "streaming" | "ended";

/** A request, and the state of its attempts. */
export class Call {
  static #count = 0;
  readonly order = Call.#count++;
  readonly request: Request;
  readonly deadline: number;
  /** Only `ProtocolState.#enter` changes it. */
  state: State = "queued";
  /** The id of its last attempt. */
  id = 0;
  params = "";
  /** When its last attempt was sent. */
  sentAt = 0;
  retryAt = 0;
  refusals = 0;
  /** Whether an attempt was sent on an earlier connection. */
  wasInterrupted = false;
  refusal: CoordinatorError | undefined;
  wasReauthenticated = false;

  constructor(request: Request) {
    this.request = request;
    this.deadline = now() + request.timeoutMs;
  }

  get isChange(): boolean {
    return this.request.mode === "change";
  }

  /** Whether it is a read that opens no stream, and is not a renewal. */
  get isPlainRead(): boolean {
    return this.request.mode === "read" && !this.request.item && this.request.op !== "leases.keepalive";
  }

  get isQueued(): boolean {
    return this.state === "queued" || this.state === "queuedInDoubt";
  }

  get isSent(): boolean {
    return this.state === "sent" || this.state === "sentInDoubt";
  }

  get isInDoubt(): boolean {
    return this.state === "queuedInDoubt" || this.state === "sentInDoubt";
  }

  /** Whether the member has a stream for it on the present connection. Items may precede the answer. */
  get hasStream(): boolean {
    return this.state === "streaming" || (this.isSent && this.request.item !== undefined);
  }

  /** Whether an attempt may have changed something, and the answer is still missing. */
  get mayBeApplied(): boolean {
    return this.isChange && (this.isInDoubt || this.isSent);
  }
}

export class ProtocolState {
  /** When the member was last busy with a large message or a queued request, which another member would restart. */
  busyAt = -Infinity;
  /** Whether the cluster has forgotten this client, which must greet again before its next change. */
  isForgotten = false;
  #nextId = 1;
  /** The first id after this connection's greeting; the member knows that lower ids may be retries. */
  #firstId = 0;
  /** Every call that has not been answered. */
  readonly #pending = new Set<Call>();
  /** Those of them that a member may know. */
  readonly #byId = new Map<number, Call>();
  readonly #streams = new Map<number, Call>();
  /** The ids of the changes that were sent since the oldest unanswered one. */
  readonly #window: number[] = [];
  /** Changes to send, in the order in which they were made. */
  #changes = new Set<Call>();
  #areChangesSorted = true;
  /** Plain reads to send. */
  readonly #reads = new Set<Call>();
  /** Plain reads that await their answers. */
  readonly #sentReads = new Set<Call>();
  /** Other requests to send. They overtake changes and reads that have to wait. */
  readonly #others = new Set<Call>();

  /** The id below which the cluster may forget the outcomes of changes. */
  get floor(): number {
    return this.#window[0] ?? this.#nextId;
  }

  /** Whether a change awaits its answer on this connection. */
  get awaitsChanges(): boolean {
    return this.#window.some((id) => this.#byId.get(id)?.isSent);
  }

  /** Whether a new connection would lose no item of a stream. */
  get mayMove(): boolean {
    return [...this.#streams.values()].every((call) => call.request.resumes);
  }

  /** Whether a call may be known to a member, and is not answered yet. */
  get awaitsAnswers(): boolean {
    return this.#byId.size > 0;
  }

  /** Return an id for a request that precedes the greeting of a connection. */
  takeId(): number {
    return this.#nextId++;
  }

  /** A new connection is ready. */
  onGreeted(): void {
    this.#firstId = this.#nextId;
    this.retryNow();
  }

  /** Queue a request. */
  add(request: Request): Call {
    const call = new Call(request);
    this.#enter(call, "queued");
    return call;
  }

  /** Yield the requests other than changes and plain reads that are due. */
  *dueOthers(): Generator<Call> {
    const time = now();
    for (const call of this.#others) if (call.retryAt <= time) yield call;
  }

  /** Yield the plain reads that are due and that the member can start. In the socket, more would delay renewals. */
  *dueReads(inFlightMax: number): Generator<Call> {
    const time = now();
    for (const call of this.#reads) {
      if (this.#sentReads.size >= inFlightMax) return;
      if (call.retryAt <= time) yield call;
    }
  }

  /** Yield the changes that are due and fit into the window. None overtakes an earlier one. */
  *dueChanges(windowSize: number): Generator<Call> {
    if (!this.#areChangesSorted) {
      // Those in doubt go first: the window does not move on until they are answered.
      const compare = (a: Call, b: Call) => Number(b.isInDoubt) - Number(a.isInDoubt) || a.order - b.order;
      this.#changes = new Set([...this.#changes].sort(compare));
      this.#areChangesSorted = true;
    }
    const time = now();
    for (const call of this.#changes) {
      if (call.retryAt > time || (!call.isInDoubt && this.#window.length >= windowSize)) return;
      yield call;
    }
  }

  /** Return the next attempt of a queued call as JSON. `sentMs` is the time on the member's clock. */
  encode(call: Call, sentMs: number): string {
    const { request } = call;
    const floor = this.floor;
    if (!call.isInDoubt) {
      call.params = request.params();
      call.id = this.#nextId++;
    }
    const time = sentMs ? `,"sent_ms":${sentMs}` : "";
    return `{"id":${call.id},"op":${JSON.stringify(request.op)},"params":${call.params},"floor":${floor}${time}}`;
  }

  /** Record that the attempt that was just encoded is being sent. */
  onSent(call: Call): void {
    call.sentAt = now();
    if (call.isChange && !call.isInDoubt) this.#window.push(call.id);
    if (call.request.mode === "notice") this.#enter(call, "ended");
    else this.#enter(call, call.isInDoubt ? "sentInDoubt" : "sent");
  }

  /** Whether an id is that of a request that presents the credential. */
  isLogin(id: number): boolean {
    const op = this.#byId.get(id)?.request.op;
    return op === "auth.login" || op === "auth.reauthenticate";
  }

  /** Whether an id is that of a request whose answer tells the program about the cluster's state, unlike a heartbeat. */
  revealsState(id: number | null): boolean {
    const request = id === null ? undefined : this.#byId.get(id)?.request;
    return request !== undefined && request.mode !== "once";
  }

  /** Stop tracking a call and its stream. */
  remove(call: Call): void {
    this.#enter(call, "ended");
  }

  /** Fail a call for a reason that says nothing about its attempts so far. */
  fail(call: Call, error: unknown): void {
    if (call.state === "ended") return;
    // A signal or a topic request is not a change, but it may have had an effect too.
    if (call.isSent && call.request.mode === "once" && error instanceof CoordinatorError && error.notApplied) {
      this.#reject(call, new CoordinatorError("connection_lost", error.message, {}, { cause: error }));
    } else this.#reject(call, call.mayBeApplied ? outcomeUnknown(error) : error);
  }

  /** Fail the calls that wait to be sent. */
  failWaiting(error: unknown): void {
    for (const call of [...this.#changes, ...this.#reads, ...this.#others]) this.fail(call, error);
  }

  /** Fail all calls and streams. */
  failAll(error: unknown): void {
    for (const call of [...this.#pending, ...this.#streams.values()]) this.fail(call, error);
  }

  onResult(id: number, result: unknown, revision: number): void {
    const call = this.#byId.get(id);
    if (!call) return;
    this.#enter(call, call.hasStream ? "streaming" : "ended");
    call.request.resolve(result, revision);
  }

  onItem(id: number, item: unknown): void {
    this.#streams.get(id)?.request.item?.(item);
  }

  /** Retry or fail a refused call. With `willReauthenticate`, a new token may fix the refusal. */
  onError(id: number, error: CoordinatorError, willReauthenticate: boolean): void {
    const call = this.#byId.get(id) ?? this.#streams.get(id);
    if (!call) return;
    // The command that has used the id may be an earlier attempt, as another member completed it.
    const isConclusive = id < this.#firstId && error.code !== "request_reused";
    const isInDoubt = call.isInDoubt && !(isConclusive && error.message === OLD_AUTH_REVISION);

    // Even the request for a stream is repeated with the new token, because that stream has not begun.
    if (willReauthenticate && !call.wasReauthenticated && call.state !== "streaming" && call.request.mode !== "once") {
      call.wasReauthenticated = true;
      this.#retry(call, isInDoubt, error);
    } else if (call.state === "streaming" || !this.#isResent(call)) {
      this.#reject(call, error);
    } else if (call.isChange && error.code === "outcome_unknown" && "client" in error.details) {
      this.isForgotten = true; // This attempt was not applied.
      this.#retry(call, isInDoubt, new CoordinatorError("unavailable", "the client is registering with the cluster again; retry the request"));
    } else if (error.retryable || error.details.ask_again) {
      call.retryAt = now() + backoff(++call.refusals);
      this.#retry(call, isInDoubt || (call.isChange && !error.notApplied), error);
    } else {
      const isUnknown = isInDoubt && !isConclusive && error.notApplied && !STORED_CODES.includes(error.code);
      this.#reject(call, isUnknown ? outcomeUnknown(error) : error);
    }
  }

  /** Queue again what can be resent on the next connection, and fail the rest, including all streams. */
  onDisconnect(error: CoordinatorError): void {
    const ended = [...this.#streams.values()].filter((call) => call.state === "streaming");
    for (const call of [...this.#pending]) {
      if (call.request.mode === "once" || call.request.mode === "notice" || (call.isSent && !this.#isResent(call))) {
        ended.push(call);
      } else if (call.isSent) {
        call.wasInterrupted = true;
        this.#retry(call, call.isChange, undefined);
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
      const code = call.isSent ? "connection_lost" : "connect_failed";
      const silence = new CoordinatorError(code, `no response within ${call.request.timeoutMs} ms`);
      this.fail(call, obstacle() ?? call.refusal ?? silence);
    }
  }

  /** The program's oldest call that awaits its answer. */
  get oldestCall(): Call | undefined {
    for (const call of this.#byId.values()) if (call.isSent && call.request.mode !== "once") return call;
    return undefined;
  }

  /** A stream that only reads is not resent, because only its reader knows where it has to resume. */
  #isResent({ request }: Call): boolean {
    return request.mode === "change" || (request.mode === "read" && !request.item);
  }

  #retry(call: Call, isInDoubt: boolean, refusal: CoordinatorError | undefined): void {
    call.refusal = refusal;
    this.#enter(call, isInDoubt ? "queuedInDoubt" : "queued");
    if (call.isChange) this.#areChangesSorted = false;
  }

  #reject(call: Call, error: unknown): void {
    this.#enter(call, "ended");
    call.request.reject(error);
  }

  /** Change the state of a call, and make the tables agree with it. */
  #enter(call: Call, state: State): void {
    call.state = state;
    const queue = call.isChange ? this.#changes : call.isPlainRead ? this.#reads : this.#others;
    if (call.isQueued) queue.add(call);
    else queue.delete(call);
    if (call.isQueued || call.isSent) this.#pending.add(call);
    else this.#pending.delete(call);
    if (call.isSent || call.isInDoubt) this.#byId.set(call.id, call);
    else this.#byId.delete(call.id);
    if (call.isSent && call.isPlainRead) this.#sentReads.add(call);
    else this.#sentReads.delete(call);
    if (call.hasStream) this.#streams.set(call.id, call);
    else this.#streams.delete(call.id);
    while (this.#window[0] !== undefined && !this.#byId.has(this.#window[0])) this.#window.shift();
  }
}

function outcomeUnknown(cause: unknown): CoordinatorError {
  const reason = cause instanceof Error ? cause.message : String(cause);
  return new CoordinatorError("outcome_unknown", `the change may have been applied: ${reason}`, {}, { cause });
}
