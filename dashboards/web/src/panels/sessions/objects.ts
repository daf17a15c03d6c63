/** What a session holds and what it waits for. A member of an older release reports both as `holds`. */

import type { SessionInfo } from "coordinator-sdk/protocol";

export function heldBy({ held, holds }: SessionInfo): string[] {
  return held ?? holds;
}

export function awaitedBy({ awaited }: SessionInfo): string[] {
  return awaited ?? [];
}
