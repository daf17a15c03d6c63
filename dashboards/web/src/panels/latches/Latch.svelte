<!-- One latch: the number of arrivals, with their names in a collapsed section. -->
<script lang="ts">
  import type { LatchInfo } from "coordinator-sdk/protocol";

  import { count } from "../../lib/format";
  import { cluster } from "../../state/cluster.svelte";
  import { place } from "../../state/place.svelte";
  import { session } from "../../state/session.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Disclosure from "../../ui/Disclosure.svelte";
  import NamedCard from "../../ui/NamedCard.svelte";
  import Arrivals from "./Arrivals.svelte";

  let { latch }: { latch: LatchInfo } = $props();

  let isAsking = $state(false);
  const name = $derived(latch.name);

  function reset(): Promise<unknown> {
    return cluster.client.call("latches.reset", { namespace: place.namespace, name });
  }
</script>

<NamedCard domain="latches" {name}>
  {#snippet facts()}
    <strong class="small {latch.opened ? 'ok' : 'dim'}">{latch.opened ? "open" : "closed"}</strong>
  {/snippet}
  {#snippet actions()}
    {#if session.mayChange("lock:force-release", name)}
      <button type="button" class="danger" onclick={() => (isAsking = true)}>Reset…</button>
    {/if}
  {/snippet}
  <p>{count(latch.arrived)} of {count(latch.count)} have arrived</p>
  <Disclosure title="Arrivals"><Arrivals {name} /></Disclosure>
</NamedCard>
{#if isAsking}
  <Confirm title="Reset {name}?" verb="Reset latch" {name} act={reset} close={() => (isAsking = false)}>
    <p>Its arrivals are forgotten. Whoever waits from now on waits until all have arrived again.</p>
  </Confirm>
{/if}
