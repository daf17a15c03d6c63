/** Describes the subject of a stream. */

import { fromBase64, prefixEnd, shown, toBase64, UNBOUNDED } from "../../lib/bytes";
import type { Bytes, StreamInfo } from "../../lib/protocol";
import { unpack } from "../../lib/systemkey";

const SYSTEM = 1;

export function rangeOf(stream: StreamInfo): string {
  if (stream.operation !== "watch.create") {
    return [stream.namespace, stream.name].filter(Boolean).join("/") || "the cluster";
  }
  const kind = stream.space === SYSTEM ? "records " : "";
  const name = (key: Bytes) =>
    stream.space === SYSTEM ? unpack(fromBase64(key)).join("/") : shown(fromBase64(key));
  if (!stream.range_end) return kind + name(stream.key);
  if (stream.range_end === UNBOUNDED) {
    return stream.key === UNBOUNDED || !stream.key ? `all ${kind || "keys"}` : `${kind}${name(stream.key)} …`;
  }
  const isPrefix = toBase64(prefixEnd(fromBase64(stream.key))) === stream.range_end;
  return isPrefix ? `${kind}${name(stream.key)}*` : `${kind}${name(stream.key)} – ${name(stream.range_end)}`;
}
