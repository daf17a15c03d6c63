/** The cluster's health in one sentence. */

import type { ClusterSample, MemberStanding } from "coordinator-sdk/protocol";

import { isReached, logSystem } from "../../lib/standing";
import { plural } from "../../lib/format";

/** Entries that a member may be behind without being called slow. */
export const LAG_ENTRIES = 100;

export function lagOf(standing: MemberStanding, last: number): number {
  return standing.status ? Math.max(0, last - standing.status.applied_index) : 0;
}

export function lastIndex(sample: ClusterSample): number {
  return Math.max(0, ...sample.members.map((standing) => standing.status?.index ?? 0));
}

/** The voters that are not reached, and how many more may be lost: below zero there is no quorum. */
export function missing(sample: ClusterSample) {
  const voters = sample.members.filter((standing) => !standing.member.is_learner);
  const lost = voters.filter((standing) => !isReached(standing));
  const quorum = Math.floor(voters.length / 2) + 1;
  return { lost, quorum, losable: voters.length - lost.length - quorum };
}

export function verdict(sample: ClusterSample): string {
  const reached = sample.members.filter(isReached);
  const system = logSystem(sample);
  if (system) {
    const all = plural(sample.members.length, "replica");
    return `${reached.length} of ${all} reached; the log lies in ${system}.`;
  }
  const { losable, quorum } = missing(sample);
  const last = lastIndex(sample);
  const slow = reached.filter((standing) => lagOf(standing, last) > LAG_ENTRIES).length;
  const parts = [
    `${reached.length} of ${plural(sample.members.length, "member")} reached, quorum ${quorum}`,
    losable > 0
      ? `${losable} more may fail`
      : losable === 0
        ? "none may fail without an outage"
        : "too few for a quorum",
  ];
  if (slow) parts.push(`${plural(slow, "member")} lagging`);
  return `${parts.join("; ")}.`;
}
