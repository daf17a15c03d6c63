<script lang="ts">
  import type { LeaseInfo } from "coordinator-sdk/protocol";

  import { span } from "../../lib/format";
  import { href } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import List from "../../ui/List.svelte";
  import { matching } from "../../ui/matching";
  import type { Column } from "../../ui/table";
  import Time, { timeLeft } from "./Time.svelte";

  const answer = read("leases.list", undefined, { everyMs: 3_000 });
  const leases = $derived(answer.value?.leases ?? []);

  const COLUMNS: Column<LeaseInfo>[] = [
    { title: "Lease", kind: "name", value: ({ lease }) => lease },
    { title: "Remaining", width: 130, value: ({ remaining_ms }) => remaining_ms, text: ({ remaining_ms }) => timeLeft(remaining_ms), cell: remaining },
    { title: "TTL", kind: "number", width: 90, value: ({ ttl_ms }) => ttl_ms, text: ({ ttl_ms }) => span(ttl_ms), isOptional: true },
  ];
</script>

{#snippet remaining({ remaining_ms, ttl_ms }: LeaseInfo)}<Time leftMs={remaining_ms} ttlMs={ttl_ms} />{/snippet}

<List
  of={answer}
  total={leases.length}
  items={matching(leases, COLUMNS)}
  columns={COLUMNS}
  keyOf={({ lease }) => lease}
  href={({ lease }) => href("sessions", [lease])}
  label="Leases"
  noun="lease"
  none="There are no leases other than those used by sessions."
  command="coordctl lease grant 60"
/>
