/** One request for a grant, from the call until it is granted: its session, its turn and its deadline. */

import type { Context } from "./context.ts";
import { CoordinatorError, hasCode, invalid } from "./errors.ts";
import { EXPLAIN_MS, type GrantOptions, type Kind, Ticket } from "./grants.ts";
import { checkSession, type RenewedSession, type SessionPool } from "./sessions.ts";
import { abortable, at, backoff, checkDuration, now, sleep } from "./time.ts";

/** How long after its deadline a request waits for its first answer. Even `timeoutMs: 0` needs one. */
const FIRST_ANSWER_MS = 10_000;

/**
 * Wait for a grant. `extra` has the parameters that are particular to its kind.
 *
 * The client keeps the deadline, because the cluster restarts its own timeouts when its leader changes.
 */
export async function acquire(
  context: Context,
  kind: Kind,
  name: string,
  extra: object,
  { signal, timeoutMs, ttlMs, session: own }: GrantOptions,
  hasFailed = false,
): Promise<Ticket> {
  checkDuration("timeoutMs", timeoutMs);
  const given = checkSession(own);
  if (given && ttlMs && Math.abs(ttlMs - given.ttlMs) >= 1) {
    throw invalid("ttlMs", `the given session has a TTL of ${given.ttlMs} ms; omit ttlMs, or pass it to sessions.open`);
  }
  signal?.throwIfAborted();
  context.sessions.closing.throwIfAborted();
  const deadline = now() + (timeoutMs ?? Infinity);
  const atOnce = kind !== "elections" || deadline < Infinity; // A campaign is repeated after each loss.
  let ticket: Ticket | undefined;

  // Every step of the wait ends with this signal.
  const wait = new AbortController();
  const abort = () => wait.abort(signal?.reason);
  signal?.addEventListener("abort", abort);
  const forgetClient = context.sessions.onClose((error) => wait.abort(error));
  let cancelTimer = at(deadline + EXPLAIN_MS, () => {
    ticket?.checkDeadline();
    cancelTimer = at(deadline + FIRST_ANSWER_MS, () => wait.abort(noAnswer(context)));
  });

  try {
    for (;;) {
      const turn = context.turns.take(`${kind}/${name}`);
      let session: RenewedSession;
      let granted: Promise<void>;
      try {
        await abortable(turn.begun, wait.signal);
        do session = given ?? (await sharedSession(context.sessions, ttlMs, atOnce, wait.signal));
        while (!given && !session.alive); // It was retired before this request could use it.
        wait.signal.throwIfAborted();
        ticket = new Ticket(context, kind, name, session, deadline, hasFailed);
        granted = ticket.acquire(extra, wait.signal);
      } finally {
        turn.end(); // From here on, the connection keeps the order.
      }
      try {
        await granted;
        return ticket;
      } catch (error) {
        if (hasCode(error, "acquire_timeout") && now() < deadline) {
          // The end of a session also ends its tickets before their time.
          await abortable(session.verify(), wait.signal);
          session.signal.throwIfAborted();
        }
        if (!hasCode(error, "session_not_found")) throw error;
        session.lose(error.message);
        if (given) throw error;
      }
    }
  } finally {
    cancelTimer();
    forgetClient();
    signal?.removeEventListener("abort", abort);
  }
}

/** Return the shared session for a TTL, and keep trying to open it during an outage. */
async function sharedSession(pool: SessionPool, ttlMs: number | undefined, atOnce: boolean, signal: AbortSignal) {
  for (let failures = 1; ; failures++) {
    signal.throwIfAborted();
    try {
      return await abortable(pool.shared(ttlMs, atOnce), signal);
    } catch (error) {
      // A session that was opened without an answer holds nothing, and expires.
      if (!(error instanceof CoordinatorError && (error.retryable || error.code === "outcome_unknown"))) throw error;
    }
    await sleep(backoff(failures), signal);
  }
}

/** Unlike `acquire_timeout`, this error does not claim that somebody else holds the grant. */
function noAnswer({ connection }: Context): CoordinatorError {
  return connection.obstacle ?? new CoordinatorError("connect_failed", "the cluster did not respond in time");
}
