/** The cluster's health in one sentence. */

import type { ClusterSample, MemberStanding } from "coordinator-sdk/protocol";

import { isReached, logSystem } from "./standing";
import { plural } from "./format";

/** A member that is more entries behind than this is lagging. */
export const LAG_ENTRIES = 100;

export function lagOf(standing: MemberStanding, last: number): number {
  return standing.status ? Math.max(0, last - standing.status.applied_index) : 0;
}

export function lastIndex(sample: ClusterSample): number {
  return Math.max(0, ...sample.members.map((standing) => standing.status?.index ?? 0));
}

/** How many more voters can fail; below zero, there is no quorum. */
export function tolerated(sample: ClusterSample, notServing: readonly string[] = []): number {
  const voters = sample.members.filter((standing) => !standing.member.is_learner);
  const working = voters.filter((standing) => isReached(standing) && !notServing.includes(standing.member.member));
  return working.length - (Math.floor(voters.length / 2) + 1);
}

export function verdict(sample: ClusterSample, notServing: readonly string[]): string {
  const reached = sample.members.filter(isReached);
  const system = logSystem(sample);
  const all = plural(sample.members.length, system ? "replica" : "member");
  const stalled = reached.filter((standing) => notServing.includes(standing.member.member)).length;
  const but = stalled ? `, but ${stalled} ${stalled === 1 ? "is" : "are"} not serving` : "";
  const reachable = `${reached.length} of ${all} ${reached.length === 1 ? "is" : "are"} reachable${but}.`;
  if (system) return `${reachable} The log is stored in ${system}.`;
  if (sample.members.length === 1) return "The cluster has a single member, so it has no failover.";
  const last = lastIndex(sample);
  const slow = reached.filter((standing) => lagOf(standing, last) > LAG_ENTRIES).length;
  const lagging = slow ? ` ${plural(slow, "member is", "members are")} lagging.` : "";
  const failures = tolerated(sample, notServing);
  // A member that cannot send reaches nobody, which says nothing about the quorum of the others.
  if (stalled && failures < 0) return reachable;
  return `${reachable} ${tolerance(failures)}${lagging}`;
}

function tolerance(failures: number): string {
  if (failures < 0) return "The cluster has no quorum.";
  if (failures === 0) return "One more failure would cause an outage.";
  return `The cluster can tolerate ${plural(failures, "failure")}.`;
}
