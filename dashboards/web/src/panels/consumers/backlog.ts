/** A consumer group's backlog, and how it changes. */

import type { ConsumerGroupInfo, ConsumerPositionListResult } from "coordinator-sdk/protocol";

import { count, span } from "../../lib/format";

export const POLL_MS = 3_000;
const TREND_MS = 60_000;

export interface Sample {
  ms: number;
  backlog: number;
}

/** The unread messages plus those that await a retry, as findings count them. */
export function backlogOf(group: ConsumerGroupInfo, { positions }: ConsumerPositionListResult): number {
  return positions.reduce((sum, { behind }) => sum + behind, group.waiting);
}

/** The backlog is a lower bound if the answer does not cover all topics. */
export function describeBacklog(group: ConsumerGroupInfo, answer: ConsumerPositionListResult): string {
  return `${count(backlogOf(group, answer))}${answer.next ? " or more" : ""}`;
}

/** The change over the last minute of samples; undefined until there are two. */
export function trendOf(samples: readonly Sample[]): string | undefined {
  const last = samples.at(-1);
  const first = last && samples.find(({ ms }) => ms >= last.ms - TREND_MS);
  if (!last || !first || last.ms - first.ms < 1_000) return undefined;
  const change = last.backlog - first.backlog;
  const period = span(last.ms - first.ms);
  if (!change) return `Unchanged for ${period}`;
  return `${change > 0 ? "Up" : "Down"} ${count(Math.abs(change))} in ${period}`;
}
