/** Bytes of keys and values: text with its encoding in messages, base64 in the page's state. */

/** Bytes as base64, which can be compared with `===`. The brand tells them from a message's text. */
export type Bytes = string & { readonly isBase64: true };

/** The field that holds the encoding of a field of bytes. */
type EncodingOf<F extends string> = F extends "value" | "payload" ? "encoding" : `${F}_encoding`;
type Encoded<T> = T & { [K in keyof T & string as EncodingOf<K>]: "base64" };
type WithBytes<F extends string> = { [K in F]?: string } & { [K in EncodingOf<F>]?: string };

// Despite its name, `ignoreBOM` keeps a byte order mark in the text.
const strict = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const CHUNK = 8192;

function encodingOf(field: string): string {
  return field === "value" || field === "payload" ? "encoding" : `${field}_encoding`;
}

/** Decode the text of a message; without an encoding it is UTF-8. */
export function decoded(text: string, encoding: string | undefined): Uint8Array {
  return encoding === "base64" ? fromBase64(text as Bytes) : utf8(text);
}

/** The bytes of a field of a result; none if there is no result. */
export function bytesOf<F extends string>(result: NoInfer<WithBytes<F>> | null | undefined, field: F): Uint8Array {
  const fields = (result ?? {}) as Record<string, string | undefined>;
  return decoded(fields[field] ?? "", fields[encodingOf(field)]);
}

/** Like `bytesOf`, as base64. */
export function base64Of<F extends string>(result: NoInfer<WithBytes<F>> | null | undefined, field: F): Bytes {
  return toBase64(bytesOf(result, field));
}

/** Fields of bytes as the parameters of a request, each with its encoding. */
export function encoded<T extends { [K in keyof T]: Bytes }>(fields: T): Encoded<T> {
  const encodings = Object.keys(fields).map((field) => [encodingOf(field), "base64"]);
  return { ...fields, ...Object.fromEntries(encodings) };
}

export function fromBase64(text: Bytes): Uint8Array {
  const raw = atob(text);
  const bytes = new Uint8Array(raw.length);
  for (let at = 0; at < raw.length; at++) bytes[at] = raw.charCodeAt(at);
  return bytes;
}

export function toBase64(bytes: Uint8Array): Bytes {
  let raw = "";
  for (let at = 0; at < bytes.length; at += CHUNK) {
    raw += String.fromCharCode(...bytes.subarray(at, at + CHUNK));
  }
  return btoa(raw) as Bytes;
}

export function utf8(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}

/** The UTF-8 bytes of a text. */
export function encodeText(text: string): Bytes {
  return toBase64(utf8(text));
}

export function hex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** Bytes as text; null if they are not valid UTF-8. */
export function textOf(bytes: Uint8Array): string | null {
  try {
    return strict.decode(bytes);
  } catch {
    return null;
  }
}

/** Bytes for people: text if they are text, hexadecimal digits otherwise. */
export function shown(bytes: Uint8Array): string {
  return textOf(bytes) ?? `0x${hex(bytes)}`;
}

/** Like `shown`, for at most `limit` bytes. An ellipsis marks a cut, which never splits a character. */
export function abridged(bytes: Uint8Array, limit: number): string {
  if (bytes.length <= limit) return shown(bytes);
  let end = limit;
  // A UTF-8 character has up to three continuation bytes.
  while (end > limit - 3 && (bytes[end]! & 0xc0) === 0x80) end--;
  return `${shown(bytes.subarray(0, end))}…`;
}

/** Compare in byte order: negative if `a` comes first, positive if `b` does, 0 if equal. */
export function compareBytes(a: Uint8Array, b: Uint8Array): number {
  const common = Math.min(a.length, b.length);
  for (let at = 0; at < common; at++) {
    if (a[at] !== b[at]) return a[at]! - b[at]!;
  }
  return a.length - b.length;
}

/** The keys from `key` up to, but excluding, `range_end`; without an end, `key` alone. */
export type KeyRange = Encoded<{ key: Bytes }> & Partial<Encoded<{ range_end: Bytes }>>;

/** As the start or the end of a range: no bound on that side. */
export const UNBOUNDED = "AA==" as Bytes;

/** Whether a key comes before the end of a range, which may be unbounded. */
export function isBefore(key: Uint8Array, end: Uint8Array): boolean {
  return toBase64(end) === UNBOUNDED || compareBytes(key, end) < 0;
}

/** The range of all keys that begin with a prefix; all keys if it is empty. */
export function rangeBelow(prefix: Uint8Array): Required<KeyRange> {
  return encoded({
    key: prefix.length ? toBase64(prefix) : UNBOUNDED,
    range_end: toBase64(prefixEnd(prefix)),
  });
}

/** The smallest key after all keys with a prefix: the end of its range. */
export function prefixEnd(prefix: Uint8Array): Uint8Array {
  const last = prefix.findLastIndex((byte) => byte < 255);
  if (last < 0) return Uint8Array.of(0);
  const end = prefix.slice(0, last + 1);
  end[last]!++;
  return end;
}
