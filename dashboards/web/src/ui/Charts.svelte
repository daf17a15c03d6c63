<!-- A titled row of charts that share the time range and the cursor. -->
<script lang="ts">
  import { dataOf, type Drawing } from "../lib/series";
  import { place } from "../state/place.svelte";
  import { chosenRange, followSamples, RANGES } from "../state/samples.svelte";
  import Card from "./Card.svelte";
  import Chart from "./Chart.svelte";
  import Loaded from "./Loaded.svelte";

  interface Props {
    title: string;
    drawings: Drawing[];
    /** Whether to show the selector of the page's time range. */
    hasRange?: boolean;
  }

  let { title, drawings, hasRange = true }: Props = $props();

  // svelte-ignore state_referenced_locally -- the drawings of a page are constant
  const answer = followSamples(drawings);
  const range = $derived(chosenRange());
</script>

<div class="row between">
  <h2>{title}</h2>
  {#if hasRange}
    <select aria-label="Time range" value={range.id} onchange={(event) => place.filter("range", event.currentTarget.value)}>
      {#each RANGES as { id, title } (id)}<option value={id}>{title}</option>{/each}
    </select>
  {/if}
</div>
<Loaded of={answer}>
  {#snippet children({ samples })}
    <div class="charts">
      {#each drawings as drawing (drawing.title)}
        <Card title={drawing.title}>
          {#if samples.times_ms.length > 1}
            <Chart
              label="{drawing.title}, {range.title.toLowerCase()}"
              names={drawing.lines.map(({ name }) => name)}
              data={dataOf(drawing, samples, range.ms)}
              height={130}
              together="page"
            />
          {:else}
            <p class="dim">Collecting the first samples…</p>
          {/if}
        </Card>
      {/each}
    </div>
  {/snippet}
</Loaded>

<style>
  .row {
    margin-bottom: -8px;
  }

  h2 {
    font-size: 15px;
  }

  select {
    background: var(--surface);
  }

  .charts {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(max(300px, 30%), 100%), 1fr));
    gap: 16px;
  }
</style>
