/** Writes a configuration document as `coordctl config put` does: validated, conditional and archived. */

import { hasCode } from "coordinator-sdk/connection";
import type { KeyValue, Txn } from "coordinator-sdk/protocol";

import { encoded, encodeText, utf8 } from "./bytes";
import { archived, archiveOf, byKey, CHANGE, documentsOf, nameOf, problemOf, rangeOf, VERSION } from "./config";
import type { Archived, ConfigDocument } from "./config";
import type { Confirmed } from "./destructive";

type Write = NonNullable<Txn["success"]>[number];

const ARCHIVED_MAX = 20;
const ARCHIVED_BYTES_MAX = 2 << 20;
const CONFLICT = "Another client has changed this document, so nothing was saved. Review its new version first.";

/** Write a document for all instances, if `isExpected` accepts the one that it replaces. Return what has happened. */
export async function putDocument(
  client: Confirmed,
  { key, value, reason }: { key: string; value: string; reason: string },
  isExpected: (latest: ConfigDocument | undefined, record: KeyValue | undefined) => boolean,
): Promise<string> {
  if (problemOf(value)) throw new Error(problemOf(value));
  const { kvs } = await client.call("kv.range", rangeOf(key));
  const records = byKey(kvs);
  const [latest] = documentsOf(kvs);
  if (!isExpected(latest, records.get(key))) throw new Error(CONFLICT);
  const compare = [key, key + CHANGE].map((each) => ({
    ...({ target: "mod", result: "equal" } as const),
    ...encoded({ key: encodeText(each) }),
    number: records.get(each)?.mod_revision ?? 0,
  }));
  const writes = [put(key, value, Boolean(latest))];
  if (reason) writes.push(put(key + CHANGE, JSON.stringify({ reason })));
  else if (records.has(key + CHANGE)) writes.push({ type: "delete", ...encoded({ key: encodeText(key + CHANGE) }) });

  const archive = archiveOf(key, kvs);
  const earlier = (await unarchived(client, latest, archive)).map(archived);
  const current = archived({ name: nameOf(key), value, reason });
  // The archive must not prevent a change that is possible without it.
  for (const copies of [[...earlier, current], ...(earlier.length ? [earlier.slice(-1), [current]] : []), []]) {
    try {
      const success = [...writes, ...appended(key, archive, copies)];
      if (!(await client.call("kv.txn", { compare, success, failure: [] })).succeeded) break;
      return `The document ${nameOf(key)} was saved${copies.length > earlier.length ? "" : ", but its archive is incomplete"}.`;
    } catch (error) {
      if (!copies.length || !hasCode(error, "permission_denied", "no_space", "request_too_large")) throw error;
    }
  }
  throw new Error(CONFLICT);
}

function put(key: string, value: string, keepsLease = false): Write {
  return { type: "put", ...encoded({ key: encodeText(key), value: encodeText(value) }), ignore_lease: keepsLease };
}

/** The valid versions that were written directly to the document's key, oldest first. */
async function unarchived(client: Confirmed, latest: ConfigDocument | undefined, archive: Archived[]): Promise<ConfigDocument[]> {
  const newest = Math.max(0, ...archive.map(({ revision }) => revision));
  const found: ConfigDocument[] = [];
  let version = latest;
  try {
    while (version && version.revision > newest && found.length < ARCHIVED_MAX) {
      found.unshift(version);
      const before = { ...rangeOf(version.key), revision: version.revision - 1, limit: 2 };
      [version] = documentsOf((await client.call("kv.range", before)).kvs);
    }
  } catch (error) {
    if (!hasCode(error, "compacted")) throw error;
  }
  return found.filter(({ problem }) => !problem);
}

/** The writes that append copies to the archive, and drop what exceeds its bounds. */
function appended(key: string, archive: Archived[], copies: string[]): Write[] {
  if (!copies.length) return [];
  const keyAt = (number: number) => key + VERSION + String(number).padStart(16, "0");
  const first = (archive.at(-1)?.number ?? 0) + 1;
  const added = copies.map((copy, at) => ({ number: first + at, bytes: utf8(copy).length }));
  const kept = [...archive.filter(({ revision }) => revision), ...added].slice(-ARCHIVED_MAX);
  while (kept.length > 1 && kept.reduce((sum, { bytes }) => sum + bytes, 0) > ARCHIVED_BYTES_MAX) kept.shift();
  const puts = kept.filter(({ number }) => number >= first).map(({ number }) => put(keyAt(number), copies[number - first]!));
  return [...puts, { type: "delete", ...encoded({ key: encodeText(keyAt(0)), range_end: encodeText(keyAt(kept[0]!.number)) }) }];
}
