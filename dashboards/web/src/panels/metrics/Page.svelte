<script lang="ts">
  import { plural } from "../../lib/format";
  import { TRAFFIC } from "../../lib/series";
  import { cluster } from "../../state/cluster.svelte";
  import { resource } from "../../state/resource.svelte";
  import Card from "../../ui/Card.svelte";
  import Charts from "../../ui/Charts.svelte";
  import Empty from "../../ui/Empty.svelte";
  import Filter from "../../ui/Filter.svelte";
  import Head from "../../ui/Head.svelte";
  import { isMatch } from "../../ui/matching";
  import OnlyThisMember from "../../ui/OnlyThisMember.svelte";
  import { DRAWINGS } from "./charts";
  import { parse, type Exposition } from "./exposition";
  import Samples from "./Samples.svelte";

  const scraped = resource({ ask: scrape, everyMs: 5_000, isLiveOnly: true });
  const samples = $derived((scraped.value?.samples ?? []).filter(({ name, value }) => isMatch(`${name} ${value}`)));

  async function scrape(): Promise<Exposition> {
    const answer = await cluster.client.get("/metrics");
    return parse(await answer.text());
  }
</script>

<Head title="Metrics">
  {#snippet summary()}
    The charts show one sample every 10 seconds. For a longer history, scrape <a href="{cluster.origin}/metrics">/metrics</a> with
    Prometheus.
  {/snippet}
</Head>
<Charts title="Cluster traffic" drawings={TRAFFIC} />
<Charts title="Member “{cluster.hello?.member_name}”" drawings={DRAWINGS} hasRange={false} />
<Card title="All metrics for {new URL(cluster.origin).host}">
  {#snippet aside()}
    {plural(samples.length, "sample")}
    <Filter label="Filter metrics" />
  {/snippet}
  <OnlyThisMember />
  {#if scraped.error}
    <p class="bad" role="alert">The metrics could not be loaded: {scraped.error.message}</p>
  {:else if scraped.value && samples.length}
    <Samples {samples} help={scraped.value.help} />
  {:else}
    <Empty>{scraped.value ? "No metrics match the filter." : "Loading…"}</Empty>
  {/if}
</Card>
