/** A consumer group's backlog, and how it changes. */

import type { ConsumerPositionListResult } from "coordinator-sdk/protocol";

import { count, span } from "../../lib/format";

export const POLL_MS = 3_000;
/** The backlog is counted in at most this many topics; with more topics it is a lower bound. */
export const TOPICS_COUNTED = 50;
const TREND_MS = 60_000;

export interface Sample {
  ms: number;
  backlog: number;
}

export function backlogOf({ positions }: ConsumerPositionListResult): number {
  return positions.reduce((sum, { behind }) => sum + behind, 0);
}

export function describeBacklog(answer: ConsumerPositionListResult): string {
  return `${count(backlogOf(answer))}${answer.next ? " or more" : ""}`;
}

/** The change over the last minute of samples; undefined until there are two. */
export function trendOf(samples: readonly Sample[]): { change: number; text: string } | undefined {
  const last = samples.at(-1);
  const first = last && samples.find(({ ms }) => ms >= last.ms - TREND_MS);
  if (!last || !first || last.ms - first.ms < 1_000) return undefined;
  const change = last.backlog - first.backlog;
  const period = span(last.ms - first.ms);
  if (!change) return { change, text: `Unchanged for ${period}` };
  return { change, text: `${change > 0 ? "Up" : "Down"} ${count(Math.abs(change))} in ${period}` };
}
