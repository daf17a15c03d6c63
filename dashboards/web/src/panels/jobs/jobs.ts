/** Formatting of jobs. */

import type { JobInfo, JobRun } from "coordinator-sdk/protocol";

import { millis, span } from "../../lib/format";

const TONES: Record<string, string> = { running: "accent", done: "ok", failed: "bad" };

export function toneOf({ state }: JobInfo): string {
  return TONES[state] ?? "dim";
}

export function duration({ started_ms, ended_ms }: JobRun): string {
  const ms = ended_ms - started_ms;
  return ms < 1_000 ? millis(ms) : span(ms);
}
