<script lang="ts">
  import { span } from "../../lib/format";
  import { logSystem } from "../../lib/standing";
  import { verdict } from "../../lib/verdict";
  import { cluster } from "../../state/cluster.svelte";
  import { health } from "../../state/health.svelte";
  import Card from "../../ui/Card.svelte";
  import Findings from "../../ui/Findings.svelte";
  import Head from "../../ui/Head.svelte";
  import Alarms from "./Alarms.svelte";
  import History from "./History.svelte";
  import Lanes from "./Lanes.svelte";
  import Members from "./Members.svelte";
  import Snapshot from "./Snapshot.svelte";

  const sample = $derived(cluster.sample);
  const system = $derived(sample ? logSystem(sample) : "");
  const findings = $derived(health.on("cluster").filter((finding) => health.issues.includes(finding)));
</script>

<Head title="Cluster">
  {#snippet summary()}{#if sample && cluster.isLive}{verdict(sample, health.notServing)}{/if}{/snippet}
</Head>
<Findings {findings} />
<Members />
{#if sample}
  <Card title={system ? `Shared log in ${system}` : "Raft log"}>
    {#snippet aside()}
      {#if !cluster.hasLeader}
        <strong class="bad">{system ? "Unreachable" : "No leader"} for {span(sample.leaderless_ms)}</strong>
      {:else}
        Term <span class="mono" data-fact="term">{sample.term}</span>
      {/if}
    {/snippet}
    <Lanes {sample} />
  </Card>
{/if}
<div class="columns">
  <History />
  <Snapshot />
  <Alarms />
</div>
