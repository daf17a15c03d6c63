/** The registration of an instance, which comes back after a lost session. */

import { toJson } from "./bytes.ts";
import type { Context } from "./context.ts";
import { CoordinatorError, hasCode, ignore, invalid, isTemporary, warnIfDenied } from "./errors.ts";
import type { Instance } from "./generated/protocol.ts";
import { checkOptions, toRecord } from "./options.ts";
import { randomId, warn } from "./platform.ts";
import { LEAVE_MS, type RenewedSession, type SessionPool } from "./sessions.ts";
import { openStream, type Source } from "./streams.ts";
import { backoff, sleep, within } from "./time.ts";

/** By default, only `passing` and `warning` instances are discovered. */
export type Status = "passing" | "warning" | "critical" | "draining" | "maintenance";

export interface RegisterOptions {
  /** The id of the instance. A process that registers an id takes it over. Default: a random one. */
  instance?: string | undefined;
  /** The host name or IP address at which callers reach it; required with `port`. */
  address?: string | undefined;
  port?: number | undefined;
  tags?: string[] | undefined;
  metadata?: Record<string, string> | undefined;
  zone?: string | undefined;
  version?: string | undefined;
  /** Its share of the traffic. Default: 1. */
  weight?: number | undefined;
  /** Default: `passing`. */
  status?: Status | undefined;
  /** How long the instance outlives a process that has died. Default: 10,000. */
  ttlMs?: number | undefined;
  /** Called with the error of each failed attempt to register again, instead of a warning. The attempts continue. */
  onError?: ((error: CoordinatorError) => void) | undefined;
}

const REGISTER_OPTIONS = {
  instance: true,
  address: true,
  port: true,
  tags: true,
  metadata: true,
  zone: true,
  version: true,
  weight: true,
  status: true,
  ttlMs: true,
  onError: true,
};

/** A registered instance. */
export interface Registration extends AsyncDisposable {
  readonly service: string;
  readonly instance: string;
  /** False while it is registering again, and after it has ended. */
  readonly registered: boolean;
  /** Aborts when it ends for good: it was deregistered, removed or taken over, or the client was closed. */
  readonly signal: AbortSignal;
  /** Set the status. While the instance is registering again, it gets the status with that. */
  setStatus(status: Status, reason?: string): Promise<void>;
  /** Remove the instance. Waits at most 5 s for the cluster, and goes on in the background. */
  deregister(): Promise<void>;
}

/** The shortest pause before a refused watch is opened again, because each attempt may cost a failed login. */
const REWATCH_MIN_MS = 500;
/** An address that means "every interface", even as part of a URL or with a port. */
const WILDCARD = /^(\w+:\/\/)?(0\.0\.0\.0|\[[0:]+\])([:/]|$)|^0*:[0:]*:0*$/;
export const STATUSES: readonly string[] = ["passing", "warning", "critical", "draining", "maintenance"];

export class KeptRegistration implements Registration {
  readonly service: string;
  readonly instance: string;
  readonly #key: { namespace: string; service: string; instance: string };
  readonly #options: RegisterOptions;
  readonly #controller = new AbortController();
  /** Identifies this run, so that an operator's drain also applies to its later registrations. */
  readonly #incarnation = [randomId()];
  #pool: SessionPool;
  /** Undefined while it is not registered. */
  #session: RenewedSession | undefined;
  /** The session of its last registration, and those of later attempts, any of which may hold it. */
  #sessionIds = new Set<string>();
  #renews: string | undefined;
  #report: { status: string; reason: string };
  /** The revision of its last own change. */
  #revision = 0;
  /** The revision of its last registration. */
  #registeredRevision = 0;
  /** The end of the line of requests, which are sent one at a time to keep their order. */
  #turn: Promise<unknown> = Promise.resolve();
  #detach: () => void = ignore;
  readonly #forgetClient: () => void;

  constructor({ sessions, namespace }: Context, service: string, options: RegisterOptions) {
    checkOptions("services.register", options, REGISTER_OPTIONS);
    const { tags, address, port } = options;
    // Without a port, the address may be a URL, a socket path or empty.
    if (WILDCARD.test(address ?? "") || (port && (!address || /\/|^[^:]*:[^:]*$/.test(address)))) {
      const rule = "expected the host name or IP address at which callers reach the instance, such as 10.0.0.5";
      throw invalid("address", `${rule}, without a scheme or port; got ${JSON.stringify(address)}`);
    }
    const metadata = toRecord(options.metadata);
    this.service = service;
    this.instance = options.instance || randomId(); // Chosen here, so that an unanswered request can be undone.
    this.#key = { namespace, service, instance: this.instance };
    // Unlike `structuredClone`, JSON also copies the proxies of reactive frameworks.
    this.#options = { ...options, ...(JSON.parse(toJson({ tags, metadata })) as RegisterOptions) };
    this.#report = { status: options.status ?? "passing", reason: "" };
    this.#pool = sessions;
    this.#forgetClient = sessions.onClose((error) => this.#end(error));
  }

  get registered(): boolean {
    return this.#session?.alive ?? false;
  }

  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  /** Register for the first time. If that fails, nothing stays registered. */
  async start(): Promise<void> {
    try {
      await this.#inTurn(() => this.#register());
      this.signal.throwIfAborted();
    } catch (error) {
      if (error instanceof CoordinatorError && error.notApplied) this.#end(error);
      else this.deregister().catch(ignore);
      throw error;
    }
  }

  async setStatus(status: Status, reason = ""): Promise<void> {
    if (!STATUSES.includes(status)) throw invalid("status", `must be one of ${STATUSES.join(", ")}`);
    await this.#inTurn(async () => {
      this.signal.throwIfAborted();
      const [before, session] = [this.#report, this.#session];
      const report = (this.#report = { status, reason });
      if (!session?.alive) return;
      try {
        const params = { ...this.#key, ...report, session: session.id, report };
        this.#revision = (await session.connection.call("services.set_status", params)).revision;
      } catch (error) {
        if (hasCode(error, "not_held")) this.#end(error);
        if (hasCode(error, "not_found", "session_not_found")) await this.#checkRemoval(session);
        if (!session.alive && !this.signal.aborted) return;
        if (error instanceof CoordinatorError && error.notApplied) this.#report = before;
        throw error;
      }
    });
  }

  async deregister(): Promise<void> {
    if (this.signal.aborted) return;
    this.#end(new CoordinatorError("not_found", `${this.#title} has been deregistered`));
    const remove = () => Promise.all([...this.#sessionIds].map((session) => this.#remove(session)));
    await within(LEAVE_MS, this.#inTurn(remove));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.deregister();
  }

  get #title(): string {
    return `instance ${this.service}/${this.instance}`;
  }

  #inTurn<T>(action: () => Promise<T>): Promise<T> {
    const result = this.#turn.then(action);
    this.#turn = result.catch(ignore);
    return result;
  }

  async #register(): Promise<void> {
    const { address, port, tags, metadata, zone, version, weight, ttlMs } = this.#options;
    const fields = { ...this.#key, address, port, tags, metadata, zone, version, weight };
    while (!this.signal.aborted) {
      let session: RenewedSession | undefined;
      let leave: () => void = ignore;
      try {
        session = await this.#pool.shared(ttlMs, this.#sessionIds.size === 0); // Only the first attempt skips the pause.
        if (this.signal.aborted) return;
        if (!session.alive) continue; // It was retired before this request could use it.
        leave = session.attach(ignore); // Otherwise it would count as idle until the answer comes.
        this.#sessionIds.add(session.id);
        const { revision } = await session.connection.call("services.register", {
          ...fields,
          session: session.id,
          renews: this.#renews,
          status: this.#report.status,
          report: this.#report,
          incarnation: this.#incarnation,
        });
        this.#revision = this.#registeredRevision = revision;
        this.#renews = session.id;
        this.#sessionIds = new Set([session.id]);
        if (session.alive && !this.signal.aborted) return this.#attach(session);
      } catch (error) {
        if (!(await this.#recover(error, session))) throw error;
      } finally {
        leave();
      }
    }
  }

  /** Prepare the next attempt to register; false if repeating it at once would not help. */
  async #recover(error: unknown, session: RenewedSession | undefined): Promise<boolean> {
    if (hasCode(error, "session_not_found")) {
      session?.lose(error.message);
    } else if (hasCode(error, "cluster_mismatch")) {
      this.#pool = this.#pool.successor();
      this.#renews = undefined;
      this.#sessionIds.clear();
    } else if (hasCode(error, "not_held")) {
      // The holder may be an earlier attempt that got no answer.
      const holder = String(error.details.session);
      if (holder === this.#renews || !(this.#sessionIds.has(holder) || (await this.#isRevivedPredecessor(holder)))) return false;
      this.#renews = holder;
    } else return false;
    return true;
  }

  /** Whether a session has the ID only because a database failover undid this registration. */
  async #isRevivedPredecessor(holder: string): Promise<boolean> {
    const { connection } = this.#pool;
    const jump = connection._jumpOver(this.#registeredRevision);
    if (!jump) return false;
    const { instance, ...service } = this.#key;
    try {
      const params = { ...service, statuses: ["*"], revision: jump.before };
      const { instances } = await connection._callUnasked("services.discover", params);
      return instances.some((one) => one.instance === instance && one.session === holder);
    } catch (error) {
      if (!hasCode(error, "compacted", "permission_denied")) throw error;
      return true; // That is far more likely than a successor since the failover.
    }
  }

  async #registerAgain(): Promise<void> {
    this.#detach();
    let reportedCode = "";
    const warnOfNewCause = ({ code, message }: CoordinatorError) => {
      if (code !== reportedCode) warn(`${this.#title} is no longer registered: ${message}`);
      reportedCode = code;
    };
    const onError = this.#options.onError ?? warnOfNewCause;
    for (let failures = 1; !this.signal.aborted; failures++) {
      try {
        return await this.#inTurn(() => this.#register());
      } catch (error) {
        if (hasCode(error, "not_held", "client_closed")) return this.#end(error);
        if (!this.signal.aborted) queueMicrotask(() => onError(error as CoordinatorError));
        await sleep(backoff(failures), this.signal);
      }
    }
  }

  /** Follow the session, and the instance itself: somebody else may remove it or take it over. */
  #attach(session: RenewedSession): void {
    const watching = new AbortController();
    const detach = session.attach(() => this.#registerAgain());
    this.#session = session;
    this.#detach = () => {
      this.#session = undefined;
      watching.abort();
      detach();
    };
    void this.#watch(session, watching.signal);
  }

  /** Watch the instance until the signal aborts. Even a refusal can pass, as when a token is replaced late. */
  async #watch(session: RenewedSession, signal: AbortSignal): Promise<void> {
    let failures = 0;
    const source: Source<"services.watch", never> = {
      op: "services.watch",
      params: () => this.#key,
      receive: (item) => {
        failures = 0;
        if (item.type === "snapshot") this.#onChange(session, item.revision, item.instances[0]);
        else if (item.changed[0] || item.removed[0]) this.#onChange(session, item.revision, item.changed[0]);
      },
    };
    while (!signal.aborted && session.connection.state !== "closed") {
      // The source yields no items, so `next` settles when the stream ends.
      await openStream(session.connection, source, { signal })
        .then((stream) => stream.next())
        .catch((error: unknown) => warnIfDenied(source.op, error));
      await sleep(REWATCH_MIN_MS + backoff(++failures), signal);
    }
  }

  #onChange(session: RenewedSession, revision: number, instance: Instance | undefined): void {
    if (revision < this.#revision) return;
    if (!instance) void this.#checkRemoval(session);
    else if (instance.session !== session.id) {
      this.#end(new CoordinatorError("not_held", `another process has registered ${this.#title}; use a unique instance ID`));
    } else if (instance.sources) {
      // An operator may have overruled the process, which the next registration must not undo.
      const report = { status: instance.sources.process, reason: instance.sources.process_reason };
      void this.#inTurn(async () => {
        if (revision > this.#revision && session === this.#session) this.#report = report;
      });
    }
  }

  /** Find out whether the instance has ended with its session, or was removed. */
  async #checkRemoval(session: RenewedSession): Promise<void> {
    if ((await session.verify()) && session === this.#session) {
      this.#end(new CoordinatorError("not_found", `${this.#title} was removed from the cluster`));
    }
  }

  /** Remove the instance if it is attached to a session; retried for as long as the client is open. */
  async #remove(session: string): Promise<void> {
    const { connection, closing } = this.#pool;
    for (let failures = 1; !closing.aborted; failures++) {
      try {
        await connection._callUnasked("services.deregister", { ...this.#key, session }, { timeoutMs: Infinity });
        return;
      } catch (error) {
        if (hasCode(error, "not_found", "session_not_found", "not_held", "client_closed", "cluster_mismatch")) return;
        if (!isTemporary(error)) throw error;
        // The instance expires with its session, and repeating a wrong password for ever would lock the user out.
        if (hasCode(error, "unauthenticated") && !this.#pool.renews(session)) throw error;
        await sleep(backoff(failures), closing);
      }
    }
  }

  #end(reason: CoordinatorError): void {
    this.#detach();
    this.#forgetClient();
    this.#controller.abort(reason);
  }
}
