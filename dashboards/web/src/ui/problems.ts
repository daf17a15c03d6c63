/** The findings about one object, for its row and its detail page. */

import type { ClusterFinding } from "coordinator-sdk/protocol";

import { health } from "../state/health.svelte";
import { place } from "../state/place.svelte";

const LABELS: Record<string, string> = {
  service_unavailable: "Unavailable",
  service_vanished: "Instances lost",
  instance_crashed: "Instance crashed",
  instance_flapping: "Flapping",
  election_vanished: "Candidates lost",
  election_failing: "Failing",
  parts_unowned: "Parts without owners",
  owners_vanished: "Owners lost",
  publishers_refused: "Refusing publishers",
  consumer_stalled: "Stalled",
  backlog_growing: "Falling behind",
  backlog_filling: "Filling its topic",
  history_shortened: "Shortened by a quota",
  dead_letters: "New dead letters",
  schedule_failing: "Failing",
  schedule_missed: "Missed runs",
  schedule_skipped: "Skipping runs",
  namespace_near_quota: "Near quota",
  prefix_near_quota: "Near quota",
  lock_stuck: "Stuck",
  subscriber_stuck: "Subscriber stuck",
  task_failed: "Task failed",
};

/** The findings about an object in the selected namespace. Findings describe only the present. */
export function problemsOf(domain: string, name: string): ClusterFinding[] {
  if (place.isPast) return [];
  if (domain !== "namespaces") return health.about(domain, name);
  return health.findings.filter((finding) => finding.kind === "namespace_near_quota" && finding.name === name);
}

/** 0 without findings, 1 if all are warnings, and otherwise 2. */
export function severityOf(findings: readonly ClusterFinding[]): number {
  return findings.some(({ level }) => level === "bad") ? 2 : Math.min(1, findings.length);
}

/** The texts of an object's badges. */
export function badgesOf(domain: string, name: string): string[] {
  return problemsOf(domain, name).map(labelOf);
}

export function labelOf({ kind }: ClusterFinding): string {
  return LABELS[kind] ?? "Needs attention";
}
