<!-- The leader of each election. -->
<script lang="ts">
  import { count } from "../../lib/format";
  import { fullName } from "../../lib/holders";
  import Summary from "./Summary.svelte";
  import { polled } from "./polled";

  const answer = polled("elections.list");
  const elections = $derived((answer.value?.elections ?? []).filter(({ leader }) => leader));
</script>

<Summary
  title="Leaders"
  panel="elections"
  of={answer}
  items={elections}
  nameOf={({ name }) => name}
  total={elections.length === 1 ? "election" : "elections"}
  empty="No elections are active"
>
  {#snippet detail({ leader, waiting })}
    {#if waiting}<span class="dim">{count(waiting)} waiting ·</span>{/if}
    <span class="dim">led by</span> <span class="name">{leader && fullName(leader)}</span>
  {/snippet}
</Summary>
