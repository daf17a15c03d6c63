/**
 * One level of the tree of keys, split at slashes. Folders are never listed in full: after a folder's
 * first key, the scan skips to the end of the folder.
 */

import type { RangeResult } from "coordinator-sdk/protocol";

import { bytesOf, compareBytes, fromBase64, isBefore, prefixEnd, rangeBelow, shown, toBase64, type Bytes } from "../../lib/bytes";
import { cluster } from "../../state/cluster.svelte";
import { session } from "../../state/session.svelte";

const SLASH = 0x2f;
const BATCH = 40;
const READINGS_MAX = 60;

export interface Entry {
  /** The part after the prefix. */
  name: string;
  /** The key, or the prefix of all keys in the folder. */
  key: Bytes;
  isFolder: boolean;
}

export interface Level {
  entries: Entry[];
  /** The key to continue from; null at the end. */
  next: Bytes | null;
}

/** Read at least `wanted` readable entries below a prefix, if there are that many; `from` skips earlier keys. */
export async function level(
  prefix: Bytes,
  wanted: number,
  revision: number,
  from?: Bytes,
): Promise<Level> {
  const base = fromBase64(prefix);
  const ranges = session.readableIn(rangeBelow(base));
  const entries: Entry[] = [];
  let next: Bytes | null = from ?? ranges[0]?.key ?? null;
  for (let readings = 0; next && entries.length < wanted && readings < READINGS_MAX; readings++) {
    const start = fromBase64(next);
    const range = ranges.find(({ range_end }) => isBefore(start, fromBase64(range_end)));
    if (!range) return { entries, next: null };
    const answer: RangeResult = await cluster.client.call("kv.range", {
      ...range,
      key: compareBytes(start, fromBase64(range.key)) > 0 ? next : range.key,
      limit: BATCH,
      keys_only: true,
      revision,
      serializable: true,
    });
    const isLastRange = range === ranges.at(-1);
    next = isLastRange ? null : range.range_end;
    for (const [at, kv] of answer.kvs.entries()) {
      const bytes = bytesOf(kv, "key");
      const cut = bytes.indexOf(SLASH, base.length);
      // A slash at the very end is a part of the key's own name.
      if (cut < 0 || cut === bytes.length - 1) {
        entries.push({ name: shown(bytes.subarray(base.length)), key: toBase64(bytes), isFolder: false });
        const isLast = at === answer.kvs.length - 1;
        if (isLast && answer.more) next = toBase64(Uint8Array.of(...bytes, 0));
      } else {
        const folder = bytes.subarray(0, cut + 1);
        const name = shown(folder.subarray(base.length));
        entries.push({ name, key: toBase64(folder), isFolder: true });
        const behind = prefixEnd(folder);
        const following = answer.kvs[at + 1];
        if (following || answer.more || !isLastRange) next = toBase64(behind);
        break;
      }
    }
  }
  return { entries, next };
}
