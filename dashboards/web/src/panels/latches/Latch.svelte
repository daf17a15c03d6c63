<!-- One latch: its state and its arrivals. -->
<script lang="ts">
  import type { LatchInfo } from "coordinator-sdk/protocol";

  import { count } from "../../lib/format";
  import { requireEffect } from "../../state/change.svelte";
  import { session } from "../../state/session.svelte";
  import { ask } from "../../ui/ask";
  import Card from "../../ui/Card.svelte";
  import Changes from "../../ui/Changes.svelte";
  import Detail from "../../ui/Detail.svelte";
  import Arrivals from "./Arrivals.svelte";

  let { latch }: { latch: LatchInfo } = $props();

  const name = $derived(latch.name);

  function reset({ namespace, name, arrived, opened }: LatchInfo): void {
    ask({
      title: `Reset ${name}?`,
      verb: "Reset latch",
      name,
      text: "This clears all arrivals. Clients that are waiting for the latch will block until every party has arrived again.",
      act: async (client) => {
        const now = await client.call("latches.get", { namespace, name });
        requireEffect(now.arrived >= arrived && (!opened || now.opened === opened), `${name} has already been reset`);
        const { changed } = await client.call("latches.reset", { namespace, name });
        requireEffect(changed, `${name} has no arrivals`);
        return `The latch ${name} was reset.`;
      },
    });
  }
</script>

<Detail domain="latches" {name}>
  {#snippet summary()}
    <strong class:ok={latch.opened}>{latch.opened ? "Open" : "Closed"}:</strong>
    {count(latch.arrived)} of {count(latch.count)} arrived.
  {/snippet}
  {#snippet actions()}
    {#if session.mayChange("lock:force-release", name)}
      <button type="button" class="danger" onclick={() => reset(latch)}>Reset…</button>
    {/if}
  {/snippet}
  <Card title="Arrivals"><Arrivals {name} /></Card>
  <Card title="Change history"><Changes domain="latches" {name} follows={latch} /></Card>
</Detail>
