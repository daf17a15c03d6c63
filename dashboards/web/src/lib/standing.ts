/** A member's status, as seen by the member that serves this page. */

import type { ClusterSample, MemberStanding } from "coordinator-sdk/protocol";

/** A member that has been silent for this long counts as lost. */
const SILENT_MS = 2_500;

const SYSTEMS: Record<string, string> = { etcd: "etcd", postgres: "PostgreSQL" };

export function isReached(standing: MemberStanding): boolean {
  return standing.status !== null && standing.heard_ms >= 0 && standing.heard_ms < SILENT_MS;
}

/** The system that keeps the log for all replicas; empty if the members keep one by Raft. */
export function logSystem(sample: ClusterSample): string {
  const engine = sample.members.find((standing) => standing.status)?.status?.engine ?? "raft";
  return engine === "raft" ? "" : (SYSTEMS[engine] ?? engine);
}
