/** Formatting of permissions. */

import { ACTIONS, WITHOUT_NAME, WITHOUT_NAMESPACE, type KeyPermissionParams } from "coordinator-sdk/protocol";

import { base64Of, bytesOf, fromBase64, prefixEnd, shown, toBase64, UNBOUNDED } from "./bytes";

export const ACCESS = { read: "read", write: "write", readwrite: "read and write" };

/** All actions; each domain's are preceded by its wildcard, such as `lock:*`. */
export const RIGHTS = ACTIONS.flatMap((action, at) => {
  const domain = action.slice(0, action.indexOf(":") + 1);
  const isFirst = !ACTIONS[at - 1]?.startsWith(domain) && ACTIONS[at + 1]?.startsWith(domain);
  return isFirst ? [`${domain}*`, action] : [action];
});

/** The fields of a permission that apply to an action, or to some action of a wildcard. */
export function fieldsOf(right: string): { hasNamespace: boolean; hasName: boolean } {
  const actions = right.endsWith("*") ? ACTIONS.filter((action) => action.startsWith(right.slice(0, -1))) : [right];
  return {
    hasNamespace: actions.some((action) => !WITHOUT_NAMESPACE.includes(action)),
    hasName: actions.some((action) => !WITHOUT_NAME.includes(action)),
  };
}

/** Describe the range of a key permission. */
export function rangeOf(right: KeyPermissionParams): string {
  const key = bytesOf(right, "key");
  const end = base64Of(right, "range_end");
  const name = shown(key);
  if (!end) return name.endsWith("*") ? `${name} (this key only)` : name;
  if (end === UNBOUNDED) return name && toBase64(key) !== UNBOUNDED ? `${name} and all later keys` : "all keys";
  const isPrefix = name && toBase64(prefixEnd(key)) === end;
  return isPrefix ? `${name}*` : `${name} up to ${shown(fromBase64(end))}`;
}
