/** The operations that need a confirmation. The type of `cluster.client` excludes them. */

import type { CallOptions, Operation, ParamsSource, Result } from "coordinator-sdk/connection";

import type { PageConnection } from "./connection";

/** They can delete or overwrite data, or take something away from a client. */
type Destructive =
  | `${string}.${"cancel" | "delete" | "hand_over" | "remove" | "revoke"}`
  | "alarms.disarm"
  | "auth.disable"
  | "consumers.drop"
  | "consumers.drop_all"
  | "consumers.set"
  | "jobs.forget"
  | "kv.compact"
  | "kv.txn"
  | "latches.reset"
  | "locks.force_release"
  | "services.set_status"
  | "sessions.close"
  | "topics.create"
  | "topics.delete_rule"
  | "topics.set_rule"
  | "users.change_password"
  | "users.revoke_role";

export type Harmless = Exclude<Operation, Destructive>;

export interface Unconfirmed extends Omit<PageConnection, "call"> {
  call<K extends Harmless>(op: K, params: ParamsSource<K>, options?: CallOptions): Promise<Result<K>>;
}

/** A client for all operations. Only `Confirm` provides one, after the user has agreed. */
export type Confirmed = PageConnection;
