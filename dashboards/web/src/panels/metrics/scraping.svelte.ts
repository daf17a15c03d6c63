/** The member's metrics over the last hour: its stored history, then live scrapes. */

import type { ClusterMetricsResult } from "coordinator-sdk/protocol";

import { refusalOf } from "../../lib/login";
import { DRAWINGS, type Drawing } from "./charts";
import { parse, total, type Exposition } from "./exposition";

const EVERY_MS = 2_000;
const POINTS_MAX = 900;

export class Scraping {
  last = $state.raw<Exposition | null>(null);
  problem = $state("");
  #times: number[] = [];
  #values = new Map<string, (number | undefined)[]>();
  /** For each drawing its data; null if the member has none of its metrics. */
  drawn = $state.raw<(number[][] | null)[]>([]);

  follow(): () => void {
    void this.#loadHistory().then(() => this.#scrape());
    const timer = setInterval(() => {
      if (!document.hidden) void this.#scrape();
    }, EVERY_MS);
    return () => clearInterval(timer);
  }

  /** Load the stored hour, from the same member that serves `/metrics`. */
  async #loadHistory(): Promise<void> {
    const answer = await fetch("/v1/cluster/metrics").catch(() => null);
    if (!answer?.ok || this.#times.length) return;
    const { times_ms, thousandths } = (await answer.json()) as ClusterMetricsResult;
    this.#times = times_ms.map((time) => time / 1000);
    for (const metric of DRAWINGS.flatMap(({ lines }) => lines.map((line) => line.metric))) {
      const values = times_ms.map((_, at) => {
        const value = thousandths[metric]?.[at];
        return typeof value === "number" ? value / 1000 : undefined;
      });
      this.#values.set(metric, values);
    }
  }

  async #scrape(): Promise<void> {
    try {
      const answer = await fetch("/metrics");
      if (!answer.ok) throw await refusalOf(answer);
      this.#take(parse(await answer.text()), Date.now() / 1000);
      this.problem = "";
    } catch (error) {
      this.problem = (error as Error).message;
    }
  }

  #take(exposition: Exposition, now: number): void {
    this.last = exposition;
    this.#times = [...this.#times, now].slice(-POINTS_MAX);
    for (const { lines } of DRAWINGS) {
      for (const { metric } of lines) {
        const values = this.#values.get(metric) ?? [];
        this.#values.set(metric, [...values, total(exposition, metric)].slice(-POINTS_MAX));
      }
    }
    this.drawn = DRAWINGS.map((drawing) => this.#draw(drawing));
  }

  #draw({ lines }: Drawing): number[][] | null {
    if (lines.every(({ metric }) => this.#values.get(metric)!.at(-1) === undefined)) return null;
    const columns = lines.map(({ metric, isRate, unit }) => {
      const values = this.#values.get(metric)!;
      return values.map((value, at) => {
        const before = values[at - 1];
        if (!isRate) return (value ?? NaN) / (unit ?? 1);
        // A counter that went down means that the process restarted.
        if (value === undefined || before === undefined || value < before) return NaN;
        return (value - before) / (this.#times[at]! - this.#times[at - 1]!);
      });
    });
    const gaps = columns.map((column) => column.map((value) => (Number.isNaN(value) ? null : value)));
    return [this.#times, ...(gaps as number[][])];
  }
}
