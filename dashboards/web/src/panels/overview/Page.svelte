<script lang="ts">
  import { TRAFFIC } from "../../lib/series";
  import { logSystem } from "../../lib/standing";
  import { tolerated, verdict } from "../../lib/verdict";
  import { cluster } from "../../state/cluster.svelte";
  import { health } from "../../state/health.svelte";
  import { place } from "../../state/place.svelte";
  import { session } from "../../state/session.svelte";
  import { clock } from "../../state/times.svelte";
  import Card from "../../ui/Card.svelte";
  import Charts from "../../ui/Charts.svelte";
  import Contained from "../../ui/Contained.svelte";
  import Findings from "../../ui/Findings.svelte";
  import Head from "../../ui/Head.svelte";
  import Contents from "./Contents.svelte";
  import Headline from "./Headline.svelte";
  import Leaders from "./Leaders.svelte";
  import Locks from "./Locks.svelte";
  import Services from "./Services.svelte";
  import Timeline from "./Timeline.svelte";
  import Topics from "./Topics.svelte";

  const seesCluster = $derived(session.may("cluster:read"));
  const sample = $derived(cluster.sample);
  /** A sample counts a lost member as reachable for a few seconds, which would contradict the outage banner. */
  const isSampleBehind = $derived(
    sample && !logSystem(sample) && tolerated(sample) >= 0 && health.outages.some(({ kind }) => kind === "no_leader"),
  );
  let services = $state<ReturnType<typeof Services>>();
</script>

<Head title="Overview">
  {#snippet summary()}
    {#if !cluster.isLive}
      This page shows the state as of {clock(cluster.heardAt)}.
    {:else}
      <Contained><Headline services={services ? services.loaded() : []} hasMore={services?.hasMore() ?? false} /></Contained>
      {#if sample && !isSampleBehind}
        <span data-fact="verdict">{verdict(sample, health.notServing)}</span>
      {:else if !seesCluster}
        Cluster status and charts require the <code>cluster:read</code> permission.
      {/if}
    {/if}
    {#if place.isPast}Issues, events and charts always show the present.{/if}
  {/snippet}
</Head>

<Contained><Findings findings={health.issues} /></Contained>

<div class="cards">
  {#if session.may("service:read")}<Contained><Services bind:this={services} /></Contained>{/if}
  {#if session.may("lock:read")}<Contained><Locks /></Contained>{/if}
  {#if session.may("election:read")}<Contained><Leaders /></Contained>{/if}
  {#if session.may("topic:subscribe")}<Contained><Topics /></Contained>{/if}
</div>

{#if seesCluster}<Charts title="Cluster traffic" drawings={TRAFFIC} />{/if}

<div class="columns">
  <Card title="Recent events">
    {#snippet aside()}{#if health.sinceMs}since {clock(health.sinceMs)}{/if}{/snippet}
    <Timeline />
  </Card>
  {#if seesCluster}
    <Card title="Other data">
      {#snippet aside()}{#if place.isPast}at revision {place.rev}{/if}{/snippet}
      <Contents />
    </Card>
  {/if}
</div>

<style>
  .cards {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(max(360px, 40%), 100%), 1fr));
    gap: 16px;
  }

  /* Below the full-width hint of an empty server, the other three cards share a row. */
  .cards:has(> :global(.first)) {
    grid-template-columns: repeat(auto-fit, minmax(min(max(240px, 30%), 100%), 1fr));
  }
</style>
