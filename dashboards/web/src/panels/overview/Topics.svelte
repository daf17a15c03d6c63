<!-- The topics with the most published messages. -->
<script lang="ts">
  import { plural, size } from "../../lib/format";
  import Summary from "./Summary.svelte";
  import { polled } from "./polled";

  const answer = polled("topics.list");
  const topics = $derived((answer.value?.topics ?? []).toSorted((a, b) => b.last_sequence - a.last_sequence));
</script>

<Summary
  title="Topics"
  panel="topics"
  of={answer}
  items={topics}
  nameOf={({ topic }) => topic}
  total={topics.length === 1 ? "topic" : "topics"}
  isByName
  empty="No topics exist"
>
  {#snippet detail({ messages, bytes })}<span class="dim">{plural(messages, "message")} · {size(bytes)}</span>{/snippet}
</Summary>
