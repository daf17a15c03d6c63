/** Reads the keys of configuration documents. */

import type { RangeResult } from "coordinator-sdk/protocol";

import { bytesOf, rangeBelow, toBase64, utf8, type KeyRange } from "../../lib/bytes";
import { folderOf } from "../../lib/config";
import { cluster } from "../../state/cluster.svelte";
import { session } from "../../state/session.svelte";

/** The keys of all documents of a namespace. */
export function keysOf(namespace: string): Required<KeyRange> {
  return rangeBelow(utf8(folderOf(namespace)));
}

/** The parts of them that the user may read. */
export function readableKeysOf(namespace: string): KeyRange[] {
  return session.readableIn(keysOf(namespace));
}

/** Read all keys of a range at one revision; 0 is the present. */
export async function readAll(range: KeyRange, revision: number): Promise<RangeResult> {
  let answer = await cluster.client.call("kv.range", { ...range, revision });
  while (answer.more) {
    const key = toBase64(Uint8Array.of(...bytesOf(answer.kvs.at(-1), "key"), 0));
    const rest = await cluster.client.call("kv.range", { ...range, key, revision: revision || answer.revision });
    answer = { ...answer, kvs: answer.kvs.concat(rest.kvs), more: rest.more };
  }
  return answer;
}
