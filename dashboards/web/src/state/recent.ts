/** Rates and latencies of the last hour: the member's stored history, then live samples. */

import type { ClusterMetricsResult, ClusterSample } from "coordinator-sdk/protocol";

import type { Point } from "./cluster.svelte";

const POINTS_MAX = 600;
/** Older points are thinned to this spacing in seconds, and kept for an hour. */
const SPACING_S = 10;
const HOUR_S = 3_600;

/** The cluster-wide metrics that `Recent.begin` needs. */
export const CHART_METRICS = ["cluster.reads", "cluster.writes", "cluster.read_ms", "cluster.peers_ms"];

interface Counted {
  reads: number;
  writes: number;
  at: number;
  /** Per second, between the member's last two reports. */
  rates: { reads: number; writes: number } | null;
}

export class Recent {
  #older: Point[] = [];
  #points: Point[] = [];
  #members = new Map<string, Counted>();

  /** Start with the member's history from before the page was opened. */
  begin({ times_ms: times, thousandths }: ClusterMetricsResult): readonly Point[] {
    const [reads, writes, read, peers] = CHART_METRICS.map((name) => (thousandths[name] ?? []).map((value) => (value ?? 0) / 1000));
    const first = this.#points[0]?.at ?? Infinity;
    this.#older = times.flatMap((time, at) => {
      if (!at || time / 1000 >= first) return [];
      const seconds = (time - times[at - 1]!) / 1000;
      return {
        at: time / 1000,
        // A counter that went down means that the member restarted.
        reads: Math.max(0, reads![at]! - reads![at - 1]!) / seconds,
        writes: Math.max(0, writes![at]! - writes![at - 1]!) / seconds,
        read: read![at]!,
        peers: peers![at]!,
      };
    });
    return this.#all();
  }

  #all(): readonly Point[] {
    return [...this.#older, ...this.#points];
  }

  #append(point: Point): void {
    this.#points.push(point);
    if (this.#points.length <= POINTS_MAX) return;
    const oldest = this.#points.shift()!;
    if (oldest.at - (this.#older.at(-1)?.at ?? 0) >= SPACING_S) this.#older.push(oldest);
    while (this.#older[0] && this.#older[0].at < point.at - HOUR_S) this.#older.shift();
  }

  /** Reset the counters: the next sample may come from another member. */
  interrupt(): void {
    this.#members.clear();
  }

  add(sample: ClusterSample): readonly Point[] {
    for (const { member, heard_ms, status } of sample.members) {
      if (!status) continue;
      const at = sample.time_ms - heard_ms;
      const before = this.#members.get(member.member);
      const seconds = before ? (at - before.at) / 1000 : 0;
      if (before && seconds < 0.05) continue;
      const { reads, writes } = status;
      // A counter that went down means that the member restarted.
      const isRate = before && reads >= before.reads && writes >= before.writes;
      const rates = isRate
        ? { reads: (reads - before.reads) / seconds, writes: (writes - before.writes) / seconds }
        : null;
      this.#members.set(member.member, { reads, writes, at, rates });
    }
    const rates = [...this.#members.values()].flatMap((member) => member.rates ?? []);
    if (rates.length) {
      const point = {
        at: sample.time_ms / 1000,
        reads: rates.reduce((sum, rate) => sum + rate.reads, 0),
        writes: rates.reduce((sum, rate) => sum + rate.writes, 0),
        read: sample.read_us / 1000,
        peers: Math.max(0, ...sample.members.map((member) => member.round_trip_us)) / 1000,
      };
      this.#append(point);
    }
    return this.#all();
  }
}
