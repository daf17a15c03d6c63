/** Conditional writes, which never overwrite a concurrent change. */

import { hasCode } from "coordinator-sdk/connection";
import type { KeyValue, Txn } from "coordinator-sdk/protocol";

import { bytesOf, encoded, encodeText, fromBase64, rangeBelow, shown, utf8, type Bytes } from "../../lib/bytes";
import { byKey, CHANGE, folderOf, nameOf, problemOf, rangeOf, VERSION } from "../../lib/config";
import type { Confirmed } from "../../lib/destructive";
import { putDocument } from "../../lib/put-config";
import { DEFAULT_NAMESPACE, place } from "../../state/place.svelte";

type Change = NonNullable<Txn["success"]>[number];

const CHANGED = "Another client has changed this key. Review its new value first.";
const EXISTS = "This key already exists.";

async function unless(client: Confirmed, key: Bytes, modRevision: number, ...changes: Change[]): Promise<void> {
  const answer = await client.call("kv.txn", {
    compare: [{ target: "mod", result: "equal", ...encoded({ key }), number: modRevision }],
    success: changes,
    failure: [],
  });
  if (!answer.succeeded) throw new Error(modRevision ? CHANGED : EXISTS);
}

/** The key of the document whose change record or archived version a key is; empty if there is none. */
function ownerOf(key: string): string {
  const owner = /^(.+)#(change|version\/\d+)$/.exec(key)?.[1] ?? "";
  return nameOf(owner) && owner;
}

/** Whether a key has a document's change record or archive. Other programs keep their own values under `config/` too. */
async function hasRecords(client: Confirmed, key: string): Promise<boolean> {
  if (!nameOf(key)) return false;
  try {
    const { kvs } = await client.call("kv.range", { ...rangeOf(key), keys_only: true });
    return [...byKey(kvs).keys()].some((each) => ownerOf(each) === key);
  } catch (error) {
    if (hasCode(error, "permission_denied")) return false;
    throw error;
  }
}

/** Refuse a broken document. Programs also read one that was written directly, and so has no records. */
function validate(key: string, text: string, before: string): void {
  const problem = nameOf(key) && problemOf(text);
  if (!problem) return;
  if (!problemOf(before)) throw new Error(`${problem} (To store another kind of value, delete the key first.)`);
  const isInUse = [DEFAULT_NAMESPACE, place.namespace].some((namespace) => key.startsWith(folderOf(namespace)));
  if (isInUse && /^\s*\{\s*"/.test(text)) throw new Error(problem);
}

/** Write a key if it is still `base`, which is null if it must not exist. Return what has happened. */
export async function write(client: Confirmed, key: Bytes, value: Bytes, base: KeyValue | null): Promise<string> {
  const [name, text] = [shown(fromBase64(key)), shown(fromBase64(value))];
  const modRevision = base?.mod_revision ?? 0;
  if (ownerOf(name)) {
    throw new Error("This key belongs to a configuration document. Change it on the Configuration page.");
  }
  if (await hasRecords(client, name)) {
    return putDocument(client, { key: name, value: text, reason: "" }, (latest, record) => {
      if (record && !base) throw new Error(EXISTS);
      if (latest?.trial) throw new Error("Saving would end this document's trial. Change it on the Configuration page.");
      return (record?.mod_revision ?? 0) === modRevision;
    });
  }
  validate(name, text, shown(bytesOf(base, "value")));
  await unless(client, key, modRevision, { type: "put", ...encoded({ key, value }), ignore_lease: modRevision > 0 });
  return `The key ${name} was ${base ? "saved" : "created"}.`;
}

/** Delete a key if its mod revision matches, together with the records of its document. */
export async function remove(client: Confirmed, key: Bytes, modRevision: number): Promise<void> {
  const name = shown(fromBase64(key));
  const ranges = [encoded({ key })];
  if (await hasRecords(client, name)) ranges.push(encoded({ key: encodeText(name + CHANGE) }), rangeBelow(utf8(name + VERSION)));
  await unless(client, key, modRevision, ...ranges.map((range): Change => ({ type: "delete", ...range })));
}
