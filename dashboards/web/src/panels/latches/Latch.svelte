<!-- One latch: its state, the parties that have arrived, and the missing ones if it names them. -->
<script lang="ts">
  import type { LatchArrival, LatchInfo } from "coordinator-sdk/protocol";

  import { count } from "../../lib/format";
  import { requireEffect } from "../../state/change.svelte";
  import { read } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import { ask } from "../../ui/ask";
  import Card from "../../ui/Card.svelte";
  import Changes from "../../ui/Changes.svelte";
  import Detail from "../../ui/Detail.svelte";
  import List from "../../ui/List.svelte";
  import type { Column } from "../../ui/table";

  type Party = Pick<LatchArrival, "party" | "since_ms"> & { isMissing?: boolean };

  let { latch }: { latch: LatchInfo } = $props();

  const name = $derived(latch.name);
  const answer = read("latches.get", () => ({ name }));
  const parties = $derived<Party[]>([
    ...(answer.value?.missing ?? []).map((party) => ({ party, since_ms: 0, isMissing: true })),
    ...(answer.value?.arrivals ?? []),
  ]);

  const COLUMNS: Column<Party>[] = [
    { title: "Party", kind: "name", value: ({ party }) => party },
    {
      title: "State",
      width: 80,
      value: ({ isMissing }) => (isMissing ? "missing" : "arrived"),
      tone: ({ isMissing }) => (isMissing ? "dim" : ""),
    },
    { title: "Since arrival", kind: "age", width: 115, value: ({ since_ms }) => since_ms },
  ];

  function reset({ namespace, name, arrivals, opened }: LatchInfo): void {
    ask({
      title: `Reset ${name}?`,
      verb: "Reset latch",
      name,
      text: "This clears all arrivals. Clients that are waiting for the latch will block until every party has arrived again.",
      act: async (client) => {
        const now = await client.call("latches.get", { namespace, name });
        // After another reset, the same parties may have arrived again, but not at the same time.
        const times = new Map(now.arrivals.map(({ party, since_ms }) => [party, since_ms]));
        requireEffect(arrivals.every(({ party, since_ms }) => times.get(party) === since_ms), `${name} has already been reset`);
        requireEffect(now.opened === opened, `${name} has meanwhile opened`);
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
    {@const shown = answer.value}
    {#if shown && session.mayChange("lock:force-release", name)}
      <button type="button" class="danger" onclick={() => reset(shown)}>Reset…</button>
    {/if}
  {/snippet}
  <Card title="Arrivals">
    <List
      of={answer}
      items={parties}
      columns={COLUMNS}
      keyOf={({ party }) => party}
      label="Parties of {name}"
      noun="party"
      none="No parties have arrived."
    />
  </Card>
  <Card title="Change history"><Changes domain="latches" {name} follows={latch} /></Card>
</Detail>
