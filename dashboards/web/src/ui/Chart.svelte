<!-- Lines over time. Painted on a canvas, so it is recreated when the theme or time zone changes. -->
<script lang="ts">
  import { untrack } from "svelte";
  import uPlot from "uplot";
  import "uplot/dist/uPlot.min.css";

  import { isDark } from "../state/theme.svelte";
  import { bareClock, zone } from "../state/times.svelte";

  interface Props {
    /** A description for screen readers. */
    label: string;
    names: string[];
    /** Seconds of Unix time, then the values of each line. */
    data: (number | null)[][];
    height: number;
    /** Charts of the same name share their cursor. */
    together?: string;
  }

  let { label, names, data, height, together = "" }: Props = $props();

  const COMPACT = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
  const ALONE_S = 10;
  const LABEL_SPACE_PX = 90;
  const DASHES = [[], [4, 3], [1, 3], [8, 3, 1, 3]];
  /** The nearest border style to each of those, for the legend. */
  const BORDERS = ["solid", "dashed", "dotted", "dashed"];
  let width = $state(0);
  let chart: uPlot | undefined;

  function color(name: string, at: Element): string {
    // A custom property keeps light-dark() unresolved; a real property resolves it.
    const probe = document.createElement("i");
    probe.style.color = `var(${name})`;
    at.append(probe);
    const resolved = getComputedStyle(probe).color;
    probe.remove();
    return resolved;
  }

  function paint(node: HTMLElement): () => void {
    const line = color("--line", node);
    const text = color("--fg-2", node);
    const axis = { stroke: text, grid: { stroke: line, width: 1 }, ticks: { show: false }, font: "11px JetBrains Mono Variable, monospace" };
    chart = new uPlot(
      {
        width: node.clientWidth || 300,
        height,
        cursor: { points: { size: 6 }, y: false, ...(together && { sync: { key: together } }) },
        legend: { show: false },
        padding: [8, 32, 0, 0],
        scales: {
          x: { range: ({ data: [times] }, min, max) => timeRange(times, min, max) },
          y: { range: (_, __, max) => [0, Math.max((max ?? 0) * 1.15, 1)] },
        },
        axes: [
          { ...axis, size: 28, splits: timeTicks, values: (_, ticks) => ticks.map(time) },
          { ...axis, size: 42, space: 30, values: (_, ticks) => ticks.map(COMPACT.format) },
        ],
        series: [
          {},
          ...names.map((name, at) => ({
            label: name,
            stroke: color(`--series-${at + 1}`, node),
            width: 1.5,
            dash: DASHES[at] ?? [],
            // A sample between two gaps has no line, so it is drawn as a dot.
            points: { show: false, size: 4, fill: color(`--series-${at + 1}`, node), filter: isolated },
          })),
        ],
      },
      untrack(() => data) as uPlot.AlignedData,
      node,
    );
    return () => chart?.destroy();
  }

  /** uPlot spreads a single sample over many days. Show the seconds before it instead. */
  function timeRange(times: ArrayLike<number>, min: number, max: number): [number, number] {
    const only = times.length === 1 ? times[0] : undefined;
    return only === undefined ? [min, max] : [only - ALONE_S, only];
  }

  /** Label both ends, and evenly between them. A narrow chart may contain none of uPlot's round times. */
  function timeTicks({ width }: uPlot, _axis: number, min: number, max: number): number[] {
    const gaps = Math.max(1, Math.floor(width / LABEL_SPACE_PX) - 1);
    return Array.from({ length: gaps + 1 }, (_, at) => min + ((max - min) * at) / gaps);
  }

  function isolated({ data }: uPlot, series: number): number[] {
    const values = Array.from(data[series] ?? []);
    return values.flatMap((value, at) => (value != null && values[at - 1] == null && values[at + 1] == null ? at : []));
  }

  function time(seconds: number): string {
    return bareClock(seconds * 1000);
  }

  $effect(() => {
    const wanted = data as uPlot.AlignedData;
    if (!document.hidden) chart?.setData(wanted);
  });

  $effect(() => {
    if (width) chart?.setSize({ width, height });
  });
</script>

<figure>
  <figcaption class="legend row small dim">
    {#each names as name, at (name)}
      <span><i style:color="var(--series-{at + 1})" style:border-top-style={BORDERS[at]} aria-hidden="true"></i>{name}</span>
    {/each}
  </figcaption>
  {#key `${isDark()} ${zone.isUtc}`}
    <div class="plot" role="img" aria-label={label} data-points={data[0]?.length ?? 0} bind:clientWidth={width} {@attach paint}></div>
  {/key}
</figure>

<style>
  figure {
    margin: 0;
    min-width: 0;
  }

  .legend {
    gap: 4px 14px;
    margin-bottom: 6px;
  }

  .legend i {
    width: 12px;
    border-top: 2px solid;
  }

  .plot {
    overflow: hidden;
  }
</style>
