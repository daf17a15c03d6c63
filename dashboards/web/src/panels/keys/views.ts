/** A value for people: as text, as indented JSON, or as a table of hexadecimal digits. */

import { abridged, hex, textOf } from "../../lib/bytes";
import { indented } from "../../lib/json";

export type View = "text" | "json" | "hex";

const SHOWN_BYTES_MAX = 262_144;
const HEX_BYTES_MAX = 4_096;
const ROW = 16;

export function bestView(bytes: Uint8Array): View {
  const text = textOf(bytes);
  if (text === null) return "hex";
  if (bytes.length > SHOWN_BYTES_MAX) return "text";
  return /^\s*[[{]/.test(text) && indented(text) !== null ? "json" : "text";
}

export function render(bytes: Uint8Array, view: View): string {
  const text = view === "hex" ? null : textOf(bytes);
  if (text === null) return table(bytes);
  if (bytes.length > SHOWN_BYTES_MAX) return `${abridged(bytes, SHOWN_BYTES_MAX)} (${bytes.length} bytes in total)`;
  return view === "json" ? (indented(text) ?? text) : text;
}

function table(bytes: Uint8Array): string {
  const rows: string[] = [];
  for (let at = 0; at < Math.min(bytes.length, HEX_BYTES_MAX); at += ROW) {
    const row = bytes.subarray(at, at + ROW);
    const digits = (hex(row).match(/../g) ?? []).join(" ").padEnd(3 * ROW);
    const text = Array.from(row, (byte) =>
      byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : "·",
    ).join("");
    rows.push(`${at.toString(16).padStart(6, "0")}  ${digits} ${text}`);
  }
  if (bytes.length > HEX_BYTES_MAX) rows.push(`… (${bytes.length} bytes in total)`);
  return rows.join("\n");
}
