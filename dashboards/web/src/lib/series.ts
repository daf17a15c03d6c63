/** Chart data from the samples that a member records every ten seconds. */

import type { ClusterMetricsResult } from "coordinator-sdk/protocol";

export interface Line {
  name: string;
  metric: string;
  /** Show the counter's increase per second, or per increase of another counter. */
  per?: "second" | { metric: string };
  /** The divisor for the values. */
  unit?: number;
}

export interface Drawing {
  title: string;
  lines: Line[];
}

type Values = (number | null)[];

/** The traffic of all members, without the reads of dashboards. */
export const TRAFFIC: Drawing[] = [
  {
    title: "Requests per second",
    lines: [
      { name: "Writes", metric: "cluster.writes", per: "second" },
      { name: "Reads", metric: "cluster.reads", per: "second" },
    ],
  },
  {
    title: "Latency (ms)",
    lines: [
      { name: "Write (mean)", metric: "cluster.timed_write_ms", per: { metric: "cluster.timed_writes" } },
      { name: "Linearizable read", metric: "cluster.read_ms" },
    ],
  },
  {
    title: "Errors per second",
    lines: [{ name: "Unavailable, limit exceeded, or internal error", metric: "cluster.errors", per: "second" }],
  },
];

/** The names of the metrics that some drawings need. */
export function metricsOf(drawings: Drawing[]): string[] {
  const lines = drawings.flatMap((drawing) => drawing.lines);
  return [...new Set(lines.flatMap(({ metric, per }) => (typeof per === "object" ? [metric, per.metric] : metric)))];
}

/** The times in seconds, then the values of each line, for the last `rangeMs` of the samples. */
export function dataOf({ lines }: Drawing, samples: ClusterMetricsResult, rangeMs: number): Values[] {
  const { times_ms: times } = samples;
  // The very first sample has no rate yet.
  const first = times.findIndex((time, at) => at > 0 && time >= times.at(-1)! - rangeMs);
  const columns = [times.map((time) => time / 1000), ...lines.map((line) => valuesOf(line, samples))];
  return columns.map((column) => column.slice(first));
}

function valuesOf({ metric, per, unit = 1 }: Line, { times_ms, thousandths }: ClusterMetricsResult): Values {
  const values = thousandths[metric] ?? times_ms.map(() => null);
  if (!per) return values.map((value) => (value === null ? null : value / 1000 / unit));
  // Milliseconds are thousandths too, so the scales cancel out.
  const divisors = increases(per === "second" ? times_ms : (thousandths[per.metric] ?? []));
  return increases(values).map((value, at) => (value !== null && divisors[at] ? value / divisors[at] / unit : null));
}

function increases(counter: Values): Values {
  return counter.map((value, at) => {
    const before = counter[at - 1] ?? null;
    return value === null || before === null || value < before ? null : value - before;
  });
}
