<script lang="ts">
  import { span } from "../../lib/format";
  import { href } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import List from "../../ui/List.svelte";
  import Time from "./Time.svelte";

  const answer = read("leases.list", undefined, { everyMs: 3_000 });
  const leases = $derived(
    (answer.value?.leases ?? []).toSorted((a, b) => a.remaining_ms - b.remaining_ms),
  );
</script>

<List
  of={answer}
  total={leases.length}
  items={leases}
  keyOf={({ lease }) => lease}
  href={({ lease }) => href("sessions", [lease])}
  label="Leases"
  noun="lease"
  none="There is no lease without a client."
  command="coordctl lease grant 60"
  rowHeight={44}
  maxHeight={400}
  columns="minmax(0, 1fr) 130px 90px"
  narrow="minmax(0, 1fr) 130px"
>
  {#snippet row({ lease, remaining_ms, ttl_ms })}
    <span class="mono">{lease}</span>
    <Time leftMs={remaining_ms} ttlMs={ttl_ms} />
    <span class="small dim wide">TTL {span(ttl_ms)}</span>
  {/snippet}
</List>
