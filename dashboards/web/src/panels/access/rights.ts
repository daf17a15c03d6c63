/** Formatting of permissions. */

import { prefixEnd, toBase64, UNBOUNDED, utf8 } from "../../lib/bytes";
import { ACTIONS, type Bytes, type KeyPermission } from "../../lib/protocol";

export const ACCESS = ["read", "write", "read and write"];

/** All actions; each domain's are preceded by its wildcard, such as `lock:*`. */
export const RIGHTS = ACTIONS.flatMap((action, at) => {
  const domain = action.slice(0, action.indexOf(":") + 1);
  const isFirst = !ACTIONS[at - 1]?.startsWith(domain) && ACTIONS[at + 1]?.startsWith(domain);
  return isFirst ? [`${domain}*`, action] : [action];
});

/** Describe the range of a key permission; `textOf` formats a key. */
export function rangeOf({ key, range_end }: KeyPermission, textOf: (key: Bytes) => string): string {
  if (!range_end) return textOf(key);
  if (range_end === UNBOUNDED) return key ? `${textOf(key)} and all behind it` : "all";
  const end = textOf(range_end);
  const prefix = textOf(key);
  const isPrefix = prefix && toBase64(prefixEnd(utf8(prefix))) === range_end;
  return isPrefix ? `${prefix}*` : `${prefix} up to ${end}`;
}
