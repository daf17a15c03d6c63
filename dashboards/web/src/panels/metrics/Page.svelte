<script lang="ts">
  import { plural } from "../../lib/format";
  import { cluster } from "../../state/cluster.svelte";
  import { place } from "../../state/place.svelte";
  import Card from "../../ui/Card.svelte";
  import Chart from "../../ui/Chart.svelte";
  import Empty from "../../ui/Empty.svelte";
  import Filter from "../../ui/Filter.svelte";
  import Head from "../../ui/Head.svelte";
  import Rows from "../../ui/Rows.svelte";
  import { DRAWINGS } from "./charts";
  import { Scraping } from "./scraping.svelte";

  const scraping = new Scraping();
  $effect(() => scraping.follow());

  const samples = $derived(
    (scraping.last?.samples ?? []).filter(({ name }) => name.includes(place.wanted)),
  );
</script>

<Head title="Metrics">
  {#snippet summary()}
    Of the member that serves this page{cluster.own ? `, ${cluster.own.name}` : ""}, as
    <a href="/metrics">/metrics</a> tells Prometheus; the charts show the last hour.
  {/snippet}
</Head>
{#if scraping.problem}
  <p class="bad" role="alert">The metrics could not be read: {scraping.problem}</p>
{/if}
<div class="charts">
  {#each DRAWINGS as drawing, at (drawing.title)}
    {@const data = scraping.drawn[at]}
    {#if data}
      <Card title={drawing.title}>
        <Chart
          label="{drawing.title} over the last hour"
          names={drawing.lines.map((line) => line.name)}
          {data}
          height={120}
          together="metrics"
        />
      </Card>
    {/if}
  {/each}
</div>
<Card title="All of them">
  {#snippet aside()}
    {plural(samples.length, "sample")}
    <Filter label="Filter metrics by name or label" />
  {/snippet}
  {#if samples.length}
    <Rows
      items={samples}
      keyOf={({ name }) => name}
      label="Samples"
      rowHeight={30}
      maxHeight={420}
      columns="minmax(0, 1fr) auto"
    >
      {#snippet row({ metric, labels, value })}
        <span class="name cut" title={scraping.last?.help.get(metric)}>
          {metric}<span class="dim">{labels}</span>
        </span>
        <span class="number">{value}</span>
      {/snippet}
    </Rows>
  {:else}
    <Empty>{scraping.last ? "No metric fits the filter." : "Reading…"}</Empty>
  {/if}
</Card>

<style>
  .charts {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(min(330px, 100%), 1fr));
    gap: 16px;
  }
</style>
