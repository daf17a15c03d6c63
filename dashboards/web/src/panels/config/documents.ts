/** Configuration documents, assembled from their keys. */

import type { KeyValue } from "coordinator-sdk/protocol";

import { base64Of, bytesOf, encodeText, rangeBelow, shown, utf8, type Bytes, type KeyRange } from "../../lib/bytes";
import { fieldText, indented } from "../../lib/json";

const BESIDE = "#change";

/** The record in the key beside a document, without its field `trial`, which is read as text. */
interface Change {
  reason?: string;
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
  const text = shown(bytesOf(kv, "value"));
  const changeText = shown(bytesOf(beside, "value"));
  const change = (parsed(changeText) ?? {}) as Change;
  const isLast = beside !== undefined && beside.mod_revision >= kv.mod_revision;
  const triedBy = [...(change.share ? [`${change.share}% of instances`] : []), ...(change.instances ?? [])];
  return {
    name,
    keys: [base64Of(kv, "key"), encodeText(key + BESIDE)],
    revision: isLast ? beside.mod_revision : kv.mod_revision,
    value: indented(text) ?? text,
    reason: isLast ? (change.reason ?? "") : "",
    trial: indented(fieldText(changeText, "trial")) ?? "",
    triedBy: triedBy.join(", "),
  };
}

function parsed(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}
