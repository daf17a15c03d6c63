/** Describes the subject of a stream. */

import type { StreamInfo } from "coordinator-sdk/protocol";

import { base64Of, fromBase64, prefixEnd, shown, toBase64, UNBOUNDED, type Bytes } from "../../lib/bytes";
import { unpack } from "../../lib/systemkey";

const SYSTEM = 1;

export function rangeOf(stream: StreamInfo): string {
  if (stream.operation !== "watch.create") {
    return [stream.namespace, stream.name].filter(Boolean).join("/") || "the cluster";
  }
  const kind = stream.space === SYSTEM ? "system records " : "";
  const name = (bound: Bytes) =>
    stream.space === SYSTEM ? unpack(fromBase64(bound)).join("/") : shown(fromBase64(bound));
  const key = base64Of(stream, "key");
  const end = base64Of(stream, "range_end");
  if (!end) return kind + name(key);
  if (end === UNBOUNDED) {
    return key === UNBOUNDED || !key ? `all ${kind || "keys"}` : `${kind}${name(key)} …`;
  }
  const isPrefix = toBase64(prefixEnd(fromBase64(key))) === end;
  return isPrefix ? `${kind}${name(key)}*` : `${kind}${name(key)} – ${name(end)}`;
}
