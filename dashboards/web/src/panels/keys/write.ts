/** Conditional writes, which never overwrite a concurrent change. */

import { CoordinatorError } from "coordinator-sdk/connection";
import type { Txn } from "coordinator-sdk/protocol";

import { encoded, type Bytes } from "../../lib/bytes";
import type { Confirmed } from "../../lib/destructive";

type Change = NonNullable<Txn["success"]>[number];

async function unless(client: Confirmed, key: Bytes, modRevision: number, change: Change): Promise<void> {
  const answer = await client.call("kv.txn", {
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
export function write(client: Confirmed, key: Bytes, value: Bytes, modRevision: number): Promise<void> {
  return unless(client, key, modRevision, { type: "put", ...encoded({ key, value }), ignore_lease: modRevision > 0 });
}

/** Delete a key if its mod revision matches. */
export function remove(client: Confirmed, key: Bytes, modRevision: number): Promise<void> {
  return unless(client, key, modRevision, { type: "delete", ...encoded({ key }) });
}
