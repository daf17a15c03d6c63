/** Configuration documents, in the keys that sdk/coordinator_sdk/config defines. */

import type { KeyValue } from "coordinator-sdk/protocol";

import { bytesOf, encoded, encodeText, shown } from "./bytes";
import { compact, fieldText, indented, parsed } from "./json";

/** The suffixes of the key with a document's reason and trial, and of the keys with its recent versions. */
export const CHANGE = "#change";
export const VERSION = "#version/";

/** The record in the change key, without its field `trial`, which is read as text. */
interface Change {
  reason?: string;
  share?: number;
  instances?: string[];
}

export interface ConfigDocument {
  name: string;
  key: string;
  revision: number;
  value: string;
  /** Why programs cannot read the value; empty if they can. */
  problem: string;
  reason: string;
  /** The trial version, and which instances get it; empty without a trial. */
  trial: string;
  triedBy: string;
  change: Change;
}

/** A copy of a recent version, which outlives compaction. */
export interface Archived {
  number: number;
  revision: number;
  reason: string;
  value: string;
  bytes: number;
}

export function folderOf(namespace: string): string {
  return `config/${namespace.replaceAll("%", "%25").replaceAll("/", "%2F")}/`;
}

/** The name of the document that a key holds; empty if the key cannot hold one. */
export function nameOf(key: string): string {
  return /^config\/[^/]+\/([^\s!"#]+)$/.exec(key)?.[1] ?? "";
}

/** The range with all keys of a document. */
export function rangeOf(key: string) {
  return encoded({ key: encodeText(key), range_end: encodeText(`${key}$`) });
}

/** Why a text is not a document; empty if it is one. */
export function problemOf(text: string): string {
  try {
    // JavaScript accepts these two, but the Python SDK does not.
    const value: unknown = JSON.parse(text.replace(/^\uFEFF/, ""), (name, part: unknown) => {
      if (typeof part === "number" && !Number.isFinite(part)) throw new Error("a number is out of range");
      if (/\p{Surrogate}/u.test(typeof part === "string" ? `${name} ${part}` : name)) throw new Error("a string is not valid Unicode");
      return part;
    });
    return value && typeof value === "object" && !Array.isArray(value) ? "" : "A document must be a JSON object.";
  } catch (error) {
    return `The document is not valid JSON: ${(error as Error).message}`;
  }
}

export function byKey(kvs: KeyValue[]): Map<string, KeyValue> {
  return new Map(kvs.map((kv) => [shown(bytesOf(kv, "key")), kv]));
}

export function documentsOf(kvs: KeyValue[]): ConfigDocument[] {
  const records = byKey(kvs);
  return [...records].filter(([key]) => nameOf(key)).map(([key, kv]) => documentOf(key, kv, records.get(key + CHANGE)));
}

function documentOf(key: string, kv: KeyValue, beside: KeyValue | undefined): ConfigDocument {
  const text = shown(bytesOf(kv, "value"));
  // A change key that is older than the document is left over from a deleted one.
  const changeText = beside && beside.mod_revision >= kv.create_revision ? shown(bytesOf(beside, "value")) : "";
  const change = (parsed(changeText) ?? {}) as Change;
  const isLast = beside !== undefined && beside.mod_revision >= kv.mod_revision;
  const triedBy = [...(change.share ? [`${change.share}% of instances`] : []), ...(change.instances ?? [])];
  return {
    name: nameOf(key),
    key,
    revision: isLast ? beside.mod_revision : kv.mod_revision,
    value: indented(text) ?? text,
    problem: problemOf(text),
    reason: isLast ? (change.reason ?? "") : "",
    trial: indented(fieldText(changeText, "trial")) ?? "",
    triedBy: triedBy.join(", "),
    change,
  };
}

/** The archived versions of a document, oldest first. Those of a deleted predecessor have the revision 0. */
export function archiveOf(key: string, kvs: KeyValue[]): Archived[] {
  const records = byKey(kvs);
  const created = records.get(key)?.create_revision ?? Infinity;
  return [...records].flatMap(([name, kv]) => {
    const number = name.slice((key + VERSION).length);
    if (!name.startsWith(key + VERSION) || !/^\d{16}$/.test(number)) return [];
    const bytes = bytesOf(kv, "value");
    const { revision, reason = "" } = (parsed(shown(bytes)) ?? {}) as { revision?: number; reason?: string };
    const value = indented(fieldText(shown(bytes), "value")) ?? "";
    return { number: Number(number), revision: kv.mod_revision < created ? 0 : revision || kv.mod_revision, reason, value, bytes: bytes.length };
  });
}

/** The archive's record of a version. The values are copied as text, because JavaScript would round their numbers. */
export function archived({ value, trial, change, name, revision, reason }: Partial<ConfigDocument> & { value: string }): string {
  const facts = JSON.stringify({ name, revision, share: change?.share, instances: change?.instances, reason: reason || undefined });
  return `${facts.slice(0, -1)},"value":${compact(value)}${trial ? `,"trial":${compact(trial)}` : ""}}`;
}
