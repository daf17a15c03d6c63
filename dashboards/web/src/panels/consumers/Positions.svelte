<!-- A group's unread messages by topic. -->
<script lang="ts">
  import type { ConsumerPosition, ConsumerPositionListResult } from "coordinator-sdk/protocol";

  import { href } from "../../state/place.svelte";
  import type { Resource } from "../../state/resource.svelte";
  import List from "../../ui/List.svelte";
  import type { Column } from "../../ui/table";

  let { of }: { of: Resource<ConsumerPositionListResult> } = $props();

  const COLUMNS: Column<ConsumerPosition>[] = [
    { title: "Topic", kind: "name", value: ({ topic }) => topic },
    { title: "Unread", kind: "number", width: 100, value: ({ behind }) => behind },
    { title: "Next message", kind: "number", width: 130, value: ({ next_sequence }) => next_sequence, isOptional: true },
  ];
</script>

<List
  {of}
  items={of.value?.positions.toSorted((a, b) => b.behind - a.behind) ?? []}
  columns={COLUMNS}
  keyOf={({ topic }) => topic}
  href={({ topic }) => href("topics", [topic])}
  label="Progress by topic"
  noun="topic"
  none="No topics match this group's pattern yet."
  isPartial={!!of.value?.next}
  step={10}
/>
