/** The client, and how to get one. */

import { Connection, type ConnectionOptions } from "./connection/connection.ts";
import { Elections } from "./elections.ts";
import { KV } from "./kv.ts";
import { Locks } from "./locks.ts";
import { defaultNamespace } from "./platform.ts";
import { Services } from "./services.ts";
import { SessionPool, type Sessions } from "./sessions.ts";
import { checkDuration } from "./time.ts";
import { Topics } from "./topics.ts";
import { Turns } from "./turns.ts";

const CONNECT_TIMEOUT_MS = 10_000;
/** How long closing waits for the cluster to end the sessions; otherwise they expire with their TTL. */
const CLOSE_MS = 2000;

export interface ClientOptions extends Omit<ConnectionOptions, "followCluster" | "onHeader"> {
  /** The namespace of locks, elections, services and topics. Default: `COORDINATOR_NAMESPACE`, or else `default`. */
  namespace?: string | undefined;
  /** How long `connect` waits for a member. With 0 it returns at once, and calls wait instead. Default: 10,000. */
  connectTimeoutMs?: number | undefined;
}

/** A connection to a cluster. One is enough for a whole program. */
export interface Client extends AsyncDisposable {
  readonly services: Services;
  readonly locks: Locks;
  readonly elections: Elections;
  readonly topics: Topics;
  readonly kv: KV;
  readonly sessions: Sessions;
  /** The state of the connection, and typed access to all other operations. */
  readonly connection: Connection;
  /**
   * Abort the signals of locks and leaderships, and give their callbacks up to 5 s to settle. Then release everything
   * that the client holds, end its streams and disconnect. Node can then exit. The session of a callback that is
   * still running is not ended, but expires with its TTL.
   *
   * While a callback settles, `held` is false, but the cluster keeps its lock and applies its guarded writes.
   * Its request resolves if it returns in time. If it is late or throws the abort, its request rejects with
   * `lock_lost` or `leadership_lost`.
   */
  close(): Promise<void>;
}

/** Connect to a cluster. Rejects with `connect_failed` if no member answers in time. */
export async function connect(options: ClientOptions): Promise<Client> {
  const { namespace = defaultNamespace(), connectTimeoutMs = CONNECT_TIMEOUT_MS, ...rest } = options;
  checkDuration("connectTimeoutMs", connectTimeoutMs);
  const sessions = new SessionPool(() => new Connection({ ...rest, followCluster: false }));
  const { connection } = sessions;
  try {
    if (connectTimeoutMs) await connection.ready(connectTimeoutMs);
  } catch (error) {
    connection.close();
    throw error;
  }
  const context = { connection, sessions, turns: new Turns(), namespace };
  let closed: Promise<void> | undefined;
  const close = () => (closed ??= sessions.close(CLOSE_MS));
  return {
    services: new Services(context),
    locks: new Locks(context),
    elections: new Elections(context),
    topics: new Topics(context),
    kv: new KV(context),
    sessions: { open: (sessionOptions) => sessions.open(sessionOptions) },
    connection,
    close,
    [Symbol.asyncDispose]: close,
  };
}
