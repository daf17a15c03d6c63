/** The connected member's metric samples, and the time range that the charts show. */

import type { ClusterMetricsResult } from "coordinator-sdk/protocol";

import { metricsOf, type Drawing } from "../lib/series";
import { cluster } from "./cluster.svelte";
import { place } from "./place.svelte";
import { resource, type Resource } from "./resource.svelte";

const POLL_MS = 5_000;
/** A member retains this many samples: one hour. */
const SAMPLES_MAX = 360;
const DEFAULT_RANGE = { id: "15m", title: "Last 15 minutes", ms: 900_000 };

export const RANGES = [
  { id: "5m", title: "Last 5 minutes", ms: 300_000 },
  DEFAULT_RANGE,
  { id: "1h", title: "Last hour", ms: 3_600_000 },
];

/** The time range that the address selects. */
export function chosenRange(): typeof DEFAULT_RANGE {
  return RANGES.find(({ id }) => id === place.filters.get("range")) ?? DEFAULT_RANGE;
}

/** Follow the samples that some drawings need; to be called while a component is set up. */
export function followSamples(drawings: Drawing[]): Resource<{ samples: ClusterMetricsResult }> {
  const names = metricsOf(drawings);
  let known: { epoch: number; samples: ClusterMetricsResult } | undefined;

  async function ask() {
    const { epoch } = cluster;
    // Each member has its own samples, so a new connection starts over.
    const before = known?.epoch === epoch ? known.samples : undefined;
    const added = await cluster.client.call("cluster.metrics", { names, after_ms: before?.times_ms.at(-1) ?? 0 });
    if (known && before && !added.times_ms.length) return known;
    const join = <T>(old: T[] = [], more: T[] = []) => [...old, ...more].slice(-SAMPLES_MAX);
    const columns = names.map((name) => [name, join(before?.thousandths[name], added.thousandths[name])]);
    known = { epoch, samples: { times_ms: join(before?.times_ms, added.times_ms), thousandths: Object.fromEntries(columns) } };
    return known;
  }

  return resource({ ask, everyMs: POLL_MS, isLiveOnly: true });
}
