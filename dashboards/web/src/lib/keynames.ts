/** Keys are bytes; in URLs they appear as text if they are valid UTF-8, otherwise in hexadecimal. */

import { fromBase64, hex, textOf, toBase64, utf8, type Bytes } from "./bytes";

const TEXT = "key";
const HEX = "hex";

/** The URL segments for a key. */
export function partsOf(key: Bytes): string[] {
  const bytes = fromBase64(key);
  const text = textOf(bytes);
  return text === null ? [HEX, hex(bytes)] : [TEXT, text];
}

/** The key for some URL segments; null if they are invalid. */
export function keyOf(parts: readonly string[]): Bytes | null {
  const [kind, ...rest] = parts;
  const name = rest.join("/");
  if (!kind) return null;
  if (kind === TEXT && name) return toBase64(utf8(name));
  // A hand-typed URL has the key without a leading `key` or `hex` segment.
  if (kind !== HEX) return toBase64(utf8(parts.join("/")));
  if (!/^([0-9a-f]{2})+$/.test(name)) return null;
  return toBase64(Uint8Array.from(name.match(/../g)!, (digits) => Number.parseInt(digits, 16)));
}
