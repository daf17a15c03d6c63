/** Elections: one leader among many candidates, with a fencing token for each term. */

import { type Data, encode, withBytes } from "./bytes.ts";
import type { CallOptions } from "./connection/connection.ts";
import type { Context, ReadOptions } from "./context.ts";
import { CoordinatorError, hasCode } from "./errors.ts";
import type { ElectionLeader } from "./generated/protocol.ts";
import { type Grant, type GrantOptions, optionsAndCallback, type Ticket } from "./grants.ts";
import { CALL_OPTIONS, checkOptions, GRANT_OPTIONS, READ_OPTIONS, STREAM_OPTIONS } from "./options.ts";
import { warn } from "./platform.ts";
import { openStream, type Source, type Stream, type StreamOptions } from "./streams.ts";
import { backoff, checkDuration, now, sleep } from "./time.ts";
import { acquire } from "./waiting.ts";

/** The pause before a failed callback runs again. It doubles with each failure, as in the Python SDK. */
const RESTART_MS = 1000;
const RESTART_MAX_MS = 60_000;
/** The errors of a campaign that no later campaign of the same client can avoid. */
const FINAL_CODES = ["invalid_request", "request_too_large", "client_closed", "cluster_mismatch"];

export interface CampaignOptions extends GrantOptions {
  /** What the candidate proclaims once it is elected, such as its address. */
  value?: Data | undefined;
}

export interface RunOptions extends CampaignOptions {
  /** Ends the run. A leader's own `signal` aborts, and it resigns once its callback has settled. */
  signal?: AbortSignal | undefined;
}

const CAMPAIGN_OPTIONS = { ...GRANT_OPTIONS, value: true };

/** A leadership, while its callback runs. */
export interface Leadership extends Grant {
  /** Change the leader's value without a new election. */
  proclaim(value: Data, options?: CallOptions): Promise<void>;
}

/** The leader of an election, as others see it. */
export interface Leader {
  value: string;
  /** The value as bytes. */
  readonly bytes: Uint8Array;
  token: number;
  session: string;
  application: string;
  host: string;
  pid: number;
  since: Date;
}

export interface LeaderChange {
  revision: number;
  kind: "elected" | "proclaimed" | "vacant";
  /** Undefined while there is none. */
  leader: Leader | undefined;
}

type Callback<T> = (leadership: Leadership) => T | Promise<T>;

/** `client.elections`. */
export class Elections {
  readonly #context: Context;

  constructor(context: Context) {
    this.#context = context;
  }

  /**
   * Wait to be elected, run the callback, and resign when the callback has settled.
   *
   * @returns What the callback returns. Rejects with `leadership_lost` if the term ended while the callback ran.
   */
  campaign<T>(name: string, callback: Callback<T>): Promise<T>;
  campaign<T>(name: string, options: CampaignOptions, callback: Callback<T>): Promise<T>;
  async campaign<T>(name: string, ...given: unknown[]): Promise<T> {
    const [options, callback] = optionsAndCallback<CampaignOptions, Callback<T>>(given);
    checkOptions("elections.campaign", options, CAMPAIGN_OPTIONS);
    return this.#lead(await this.#win(name, options), callback);
  }

  /**
   * Run the callback whenever this client leads, and campaign again after a loss, a hand-over or an outage.
   * A callback that throws is reported as a warning, and the next campaign follows after a growing pause.
   *
   * @returns What the callback returns, unless it was asked to stop. Rejects if an argument is invalid, `signal` aborts,
   * the wait for a term exceeds `timeoutMs`, the given `session` ends, the cluster is replaced, or the client is closed.
   */
  run<T>(name: string, callback: Callback<T>): Promise<T>;
  run<T>(name: string, options: RunOptions, callback: Callback<T>): Promise<T>;
  async run<T>(name: string, ...given: unknown[]): Promise<T> {
    const [options, callback] = optionsAndCallback<RunOptions, Callback<T>>(given);
    checkOptions("elections.run", options, CAMPAIGN_OPTIONS);
    const { signal, session, timeoutMs = Infinity } = options;
    checkDuration("timeoutMs", timeoutMs);
    let deadline = now() + timeoutMs;
    let ticket: Ticket | undefined;
    let pauseMs = RESTART_MS;
    let hasFailed = false;

    const ending = new AbortController();
    const abort = () => {
      ending.abort(signal?.reason);
      ticket?.interrupt("the run was aborted");
    };
    signal?.throwIfAborted();
    signal?.addEventListener("abort", abort);
    const forgetClient = this.#context.sessions.onClose((error) => ending.abort(error));

    try {
      for (;;) {
        if (ticket) deadline = now() + timeoutMs;
        ticket = undefined;
        let wasInterrupted = false;
        try {
          ticket = await this.#win(name, { ...options, signal, timeoutMs: Math.max(0, deadline - now()) }, hasFailed);
          hasFailed = false;
          const electedAt = now();
          const result = await this.#lead(ticket, async (leadership) => {
            ending.signal.throwIfAborted();
            // This one stays aborted if the hand-over is withdrawn while the callback is already stopping.
            const { handOverSignal } = leadership;
            try {
              return await callback(leadership);
            } finally {
              wasInterrupted = !leadership.held || handOverSignal.aborted;
              if (now() - electedAt > RESTART_MAX_MS) pauseMs = RESTART_MS;
            }
          });
          if (!wasInterrupted) return result;
        } catch (error) {
          const isExpected = ticket ? wasInterrupted && isInterruption(error) : isEndOfWait(error);
          // No later term follows, so a failure of the callback's cleanup goes to the caller.
          if (ending.signal.aborted) throw isExpected ? ending.signal.reason : error;
          if (!ticket) {
            const isFinal = !(error instanceof CoordinatorError) || FINAL_CODES.includes(error.code);
            if (isFinal || now() >= deadline || session?.alive === false) throw error;
          }
          hasFailed = !isExpected && ticket !== undefined;
          if (!isExpected) {
            warn(`leadership "${name}" failed, and will restart in ${pauseMs} ms: ${describe(error)}`);
            await sleep(pauseMs, ending.signal);
            pauseMs = Math.min(2 * pauseMs, RESTART_MAX_MS);
            continue;
          }
        }
        pauseMs = RESTART_MS;
        await sleep(backoff(1), ending.signal); // A campaign may fail without ever yielding to the event loop.
      }
    } finally {
      forgetClient();
      signal?.removeEventListener("abort", abort);
    }
  }

  #win(name: string, options: CampaignOptions, hasFailed = false): Promise<Ticket> {
    return acquire(this.#context, "elections", name, toValue(options.value ?? ""), options, hasFailed);
  }

  #lead<T>(ticket: Ticket, callback: Callback<T>): Promise<T> {
    const proclaim = async (value: Data, callOptions: CallOptions = {}) => {
      checkOptions("proclaim", callOptions, CALL_OPTIONS);
      if (!ticket.isHeld) ticket.grant.throwIfLost();
      try {
        await this.#context.connection.call("elections.proclaim", { ...ticket.proof, ...toValue(value) }, callOptions);
      } catch (error) {
        if (hasCode(error, "not_held")) ticket.lose(error.message);
        throw error;
      }
    };
    return ticket.hold(() => callback(Object.assign(ticket.grant, { proclaim })));
  }

  /** Read the leader; undefined if there is none. */
  async leader(name: string, options: ReadOptions = {}): Promise<Leader | undefined> {
    checkOptions("elections.leader", options, READ_OPTIONS);
    const { connection, namespace } = this.#context;
    const params = { namespace, name, serializable: options.serializable };
    return toLeader((await connection.call("elections.get", params, options)).leader);
  }

  /**
   * Stream the present state of an election, then every change. If history was compacted during an outage,
   * the stream continues with the present state.
   */
  async observe(name: string, options: StreamOptions = {}): Promise<Stream<LeaderChange>> {
    checkOptions("elections.observe", options, STREAM_OPTIONS);
    const { connection, namespace } = this.#context;
    let seen = 0;
    const source: Source<"elections.observe", LeaderChange> = {
      op: "elections.observe",
      params: (credit) => ({ namespace, name, credit, start_revision: seen }),
      receive({ revision, kind, leader }, sink) {
        seen = revision;
        sink.spend(1);
        sink.push({ revision, kind: kind as LeaderChange["kind"], leader: toLeader(leader) }, leader?.value.length);
      },
      recover(error) {
        if (error.code === "compacted") seen = 0;
        return error.code === "compacted";
      },
    };
    return openStream(connection, source, options);
  }
}

/** Whether a wait has ended through an outage, a timeout or an operator, and was not refused. */
function isEndOfWait(error: unknown): boolean {
  return hasCode(error, "session_lost", "acquire_timeout", "connect_failed", "no_leader");
}

/** Whether an error is how a callback usually ends after a loss or a hand-over. */
function isInterruption(error: unknown): boolean {
  return hasCode(error, "leadership_lost", "guard_failed", "not_held") || (error as Error)?.name === "AbortError";
}

/** Return an error with its stack, which lacks the message in some browsers. */
function describe(error: unknown): string {
  const text = String(error);
  return `${text}\n${(error as Error)?.stack?.replace(`${text}\n`, "") ?? ""}`;
}

function toValue(data: Data) {
  const [value, encoding] = encode("value", data);
  return { value, encoding };
}

function toLeader(leader: ElectionLeader | null): Leader | undefined {
  if (!leader) return undefined;
  const { value, encoding, token, session, application, host, pid } = leader;
  const since = new Date(leader.since_ms);
  return withBytes({ value, token, session, application, host, pid, since }, "value", encoding);
}
