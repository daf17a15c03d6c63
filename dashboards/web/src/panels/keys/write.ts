/** Conditional writes, which never overwrite a concurrent change. */

import { CoordinatorError } from "coordinator-sdk/connection";
import type { Txn } from "coordinator-sdk/protocol";

import { encoded, type Bytes } from "../../lib/bytes";
import { cluster } from "../../state/cluster.svelte";

type Change = NonNullable<Txn["success"]>[number];

async function unless(key: Bytes, modRevision: number, change: Change): Promise<void> {
  const answer = await cluster.client.call("kv.txn", {
    compare: [{ target: "mod", result: "equal", ...encoded({ key }), number: modRevision }],
    success: [change],
    failure: [],
  });
  if (!answer.succeeded) {
    throw new CoordinatorError(
      "conflict",
      "Another client has changed this key. Close this dialog, review the new value, and try again.",
    );
  }
}

/** Write a key if its mod revision matches; 0 means that it must not exist. */
export function write(key: Bytes, value: Bytes, modRevision: number): Promise<void> {
  return unless(key, modRevision, { type: "put", ...encoded({ key, value }), ignore_lease: modRevision > 0 });
}

/** Delete a key if its mod revision matches. */
export function remove(key: Bytes, modRevision: number): Promise<void> {
  return unless(key, modRevision, { type: "delete", ...encoded({ key }) });
}
