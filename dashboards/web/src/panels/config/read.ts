/** Reads a range that may have more keys than one answer holds. */

import type { RangeResult } from "coordinator-sdk/protocol";

import { bytesOf, toBase64, type KeyRange } from "../../lib/bytes";
import { cluster } from "../../state/cluster.svelte";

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
