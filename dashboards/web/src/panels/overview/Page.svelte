<script lang="ts">
  import { logSystem } from "../../lib/standing";
  import { clock, count, plural, span } from "../../lib/format";
  import { cluster, type Point } from "../../state/cluster.svelte";
  import { health } from "../../state/health.svelte";
  import { place } from "../../state/place.svelte";
  import { session } from "../../state/session.svelte";
  import Card from "../../ui/Card.svelte";
  import Chart from "../../ui/Chart.svelte";
  import Findings from "../../ui/Findings.svelte";
  import Head from "../../ui/Head.svelte";
  import Contents from "./Contents.svelte";
  import Lanes from "./Lanes.svelte";
  import Services from "./Services.svelte";
  import Timeline from "./Timeline.svelte";
  import { verdict } from "./verdict";

  const seesCluster = $derived(session.may("cluster:read"));
  const sample = $derived(cluster.sample);
  const last = $derived(cluster.last);
  const system = $derived(sample ? logSystem(sample) : "");

  /** These figures of the last minutes, each as the data of a line. */
  function lines(...figures: (keyof Point)[]): number[][] {
    return figures.map((figure) => cluster.recent.map((point) => point[figure]));
  }
</script>

<Head title="Overview">
  {#snippet summary()}
    {#if sample && cluster.isLive}
      <span data-fact="verdict">{verdict(sample)}</span>
    {:else if sample}
      <span data-fact="verdict">No member answers; this is how they stood at {clock(cluster.heardAt)}.</span>
    {:else if !seesCluster}
      Members, totals and charts need the permission <span class="mono">cluster:read</span>.
    {/if}
  {/snippet}
</Head>

{#if health.warnings.length}
  <section aria-label="What needs you"><Findings findings={health.warnings} /></section>
{/if}

{#if place.isPast}
  <p class="dim small">Members and charts show the present; stored data is shown as of the revision.</p>
{/if}

{#if seesCluster}
  <Card title={system ? `Log in ${system}` : "Raft log"}>
    {#snippet aside()}
      {#if sample && !cluster.hasLeader}
        <strong class="bad">
          {system ? "No answer" : "No leader"} for {span(sample.leaderless_ms)}
        </strong>
      {/if}
    {/snippet}
    {#if sample}<Lanes {sample} />{/if}
  </Card>
{/if}

<div class:columns={seesCluster}>
  <div class="stack">
    <Card title="The last hour">
      {#snippet aside()}
        {#if health.sinceMs}since {clock(health.sinceMs)}{/if}
      {/snippet}
      <Timeline />
    </Card>
    {#if seesCluster}
      <Card title="Stored">
        {#snippet aside()}
          {#if place.isPast}at revision {count(place.rev)}{:else if cluster.own}
            history from revision {count(Math.max(1, cluster.own.compact_revision))}, {plural(
              cluster.revision - cluster.own.compact_revision,
              "revision",
            )}
          {/if}
        {/snippet}
        <Contents />
      </Card>
    {/if}
    <Card title="Services"><Services /></Card>
  </div>
  {#if seesCluster}
    <div class="stack">
      <Card title="Throughput per second">
        <Chart
          label="Requests of all members: {count(Math.round(last?.writes ?? 0))} writes and {count(
            Math.round(last?.reads ?? 0),
          )} reads per second now"
          names={["writes", "reads"]}
          data={lines("at", "writes", "reads")}
        />
      </Card>
      <Card title="Latency in ms">
        <Chart
          label={system
            ? `Milliseconds until ${system} confirms a read`
            : "Milliseconds until a quorum confirms a read, and of the slowest round trip between members"}
          names={system ? [`read, by ${system}`] : ["read, by a quorum", "round trip to the slowest member"]}
          data={system ? lines("at", "read") : lines("at", "read", "peers")}
        />
      </Card>
    </div>
  {/if}
</div>

<style>
  .stack {
    gap: 16px;
    align-content: start;
  }
</style>
