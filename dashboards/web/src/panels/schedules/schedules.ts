import type { ScheduledRunInfo, ScheduleInfo } from "coordinator-sdk/protocol";

import { span } from "../../lib/format";
import { moment, zone } from "../../state/times.svelte";

/** When a schedule runs next, in words. */
export function next(schedule: ScheduleInfo, now: number): string {
  if (schedule.paused) return "paused";
  return schedule.next_ms ? `in ${span(schedule.next_ms - now)}` : "soon";
}

/** The planned time of a run as the clocks of its zone show it, unless the user has chosen UTC. */
export function planned(run: ScheduledRunInfo): string {
  if (zone.isUtc) return moment(run.planned_ms);
  const there = new Date(run.planned_ms + run.offset_s * 1_000);
  return there.toISOString().slice(0, 19).replace("T", " ");
}

/** The class that colors a run's state. */
export function tone(state: string): string {
  if (state === "failed" || state === "lost") return "bad";
  return state === "missed" || state === "skipped" ? "warn" : "";
}

/** The zone that the planned times follow; intervals always count in UTC. */
export function timesZone(every: string, named: string): string {
  return /^\s*\w+\s*$/.test(every) ? "UTC" : named;
}
