/** Configuration documents, assembled from their keys. */

import type { KeyValue } from "coordinator-sdk/protocol";

import { base64Of, bytesOf, encodeText, rangeBelow, shown, textOf, utf8, type Bytes, type KeyRange } from "../../lib/bytes";

const BESIDE = "#change";

/** The record in the key beside a document. */
interface Change {
  reason?: string;
  trial?: unknown;
  share?: number;
  instances?: string[];
}

export interface ConfigDocument {
  name: string;
  /** Its own key, and the one beside it. */
  keys: [Bytes, Bytes];
  revision: number;
  value: string;
  reason: string;
  /** The trial version, and which instances get it; empty without a trial. */
  trial: string;
  triedBy: string;
}

/** The keys of all documents of a namespace. */
export function keysOf(namespace: string): KeyRange {
  return rangeBelow(utf8(folderOf(namespace)));
}

function folderOf(namespace: string): string {
  return `config/${namespace.replaceAll("%", "%25").replaceAll("/", "%2F")}/`;
}

export function documentsOf(namespace: string, kvs: KeyValue[]): ConfigDocument[] {
  const folder = folderOf(namespace);
  const byKey = new Map(kvs.map((kv) => [shown(bytesOf(kv, "key")), kv]));
  return [...byKey].flatMap(([key, kv]) => {
    const name = key.slice(folder.length);
    if (!name || /[\s!"#]/.test(name)) return [];
    const beside = byKey.get(key + BESIDE);
    const isOfNow = beside && beside.mod_revision >= kv.create_revision;
    return [documentOf(name, kv, isOfNow ? beside : undefined, key)];
  });
}

function documentOf(
  name: string,
  kv: KeyValue,
  beside: KeyValue | undefined,
  key: string,
): ConfigDocument {
  const change = (parsed(beside) ?? {}) as Change;
  const isLast = beside !== undefined && beside.mod_revision >= kv.mod_revision;
  const triedBy = [...(change.share ? [`${change.share}% of instances`] : []), ...(change.instances ?? [])];
  return {
    name,
    keys: [base64Of(kv, "key"), encodeText(key + BESIDE)],
    revision: isLast ? beside.mod_revision : kv.mod_revision,
    value: pretty(parsed(kv)) ?? shown(bytesOf(kv, "value")),
    reason: isLast ? (change.reason ?? "") : "",
    trial: pretty(change.trial) ?? "",
    triedBy: triedBy.join(", "),
  };
}

function parsed(kv: KeyValue | undefined): unknown {
  try {
    return JSON.parse(textOf(bytesOf(kv, "value")) ?? "");
  } catch {
    return undefined;
  }
}

function pretty(value: unknown): string | undefined {
  return value === undefined ? undefined : JSON.stringify(value, null, 2);
}
