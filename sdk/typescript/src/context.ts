/** What the parts of a client share. */

import type { CallOptions, Connection } from "./connection/connection.ts";
import type { SessionPool } from "./sessions.ts";
import type { Turns } from "./turns.ts";

export interface Context {
  connection: Connection;
  sessions: SessionPool;
  turns: Turns;
  namespace: string;
}

export interface ReadOptions extends CallOptions {
  /** Let the member answer from its own state, which may be stale but needs no leader. */
  serializable?: boolean | undefined;
}
