<!-- The clients that hold units of a rate limit, then the waiting ones in queue order. -->
<script lang="ts">
  import type { LimitHolder, LimitWaiter } from "coordinator-sdk/protocol";

  import { process } from "../../lib/format";
  import { read } from "../../state/resource.svelte";
  import List from "../../ui/List.svelte";
  import type { Column } from "../../ui/table";

  let { name }: { name: string } = $props();

  const answer = read("limits.get", () => ({ name }));

  const COLUMNS: Column<LimitHolder | LimitWaiter>[] = [
    { title: "Process", kind: "name", value: process },
    { title: "State", width: 90, value: (client) => ("token" in client ? "holding" : "waiting") },
    { title: "Units", kind: "number", width: 100, value: ({ units }) => units },
    { title: "Duration", kind: "age", width: 100, value: ({ since_ms }) => since_ms },
  ];
</script>

<List
  of={answer}
  items={answer.value ? [...answer.value.holders, ...answer.value.queue] : []}
  columns={COLUMNS}
  keyOf={({ ticket }) => ticket}
  label="Clients of {name}"
  noun="client"
  none="No clients are holding or waiting for units."
  isPartial={!!answer.value && answer.value.waiting > answer.value.queue.length}
/>
