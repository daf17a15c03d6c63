<!-- One latch: its state and its arrivals. -->
<script lang="ts">
  import type { LatchInfo } from "coordinator-sdk/protocol";

  import type { Confirmed } from "../../lib/destructive";
  import { count } from "../../lib/format";
  import { place } from "../../state/place.svelte";
  import { session } from "../../state/session.svelte";
  import Card from "../../ui/Card.svelte";
  import Changes from "../../ui/Changes.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Detail from "../../ui/Detail.svelte";
  import Arrivals from "./Arrivals.svelte";

  let { latch }: { latch: LatchInfo } = $props();

  let isAsking = $state(false);
  const name = $derived(latch.name);

  function reset(client: Confirmed): Promise<unknown> {
    return client.call("latches.reset", { namespace: place.namespace, name });
  }
</script>

<Detail domain="latches" {name}>
  {#snippet summary()}
    <strong class:ok={latch.opened}>{latch.opened ? "Open" : "Closed"}:</strong>
    {count(latch.arrived)} of {count(latch.count)} arrived.
  {/snippet}
  {#snippet actions()}
    {#if session.mayChange("lock:force-release", name)}
      <button type="button" class="danger" onclick={() => (isAsking = true)}>Reset…</button>
    {/if}
  {/snippet}
  <Card title="Arrivals"><Arrivals {name} /></Card>
  <Card title="Change history"><Changes domain="latches" {name} follows={latch} /></Card>
</Detail>
{#if isAsking}
  <Confirm title="Reset {name}?" verb="Reset latch" {name} act={reset} close={() => (isAsking = false)}>
    <p>This clears all arrivals. Clients that are waiting for the latch will block until every party has arrived again.</p>
  </Confirm>
{/if}
