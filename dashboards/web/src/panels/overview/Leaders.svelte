<!-- The leader of each election, after the elections that have lost theirs, or whose leaders keep failing. -->
<script lang="ts">
  import { count } from "../../lib/format";
  import { fullName } from "../../lib/holders";
  import { hideResolvedElections } from "../../state/resolved";
  import { followVanished, withVanishedElections } from "../../state/vanished.svelte";
  import Loss from "../../ui/Loss.svelte";
  import Summary from "./Summary.svelte";
  import { polled } from "./polled";

  const answer = polled("elections.list");
  const led = $derived(answer.value?.elections.filter(({ leader }) => leader));
  const elections = $derived(withVanishedElections(led ?? []));
  followVanished(() => led?.length);
  hideResolvedElections((election) => led?.some(({ name }) => name === election) ?? false);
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
  {#snippet detail({ leader, waiting, loss })}
    {#if loss}
      <Loss {loss} />
      <p class="small dim">Last leader: {loss.last}</p>
    {:else if !leader}
      <strong class="warn">Leaders keep failing</strong>
    {:else}
      {#if waiting}<span class="dim">{count(waiting)} waiting ·</span>{/if}
      <span class="dim">led by</span> <span class="name">{fullName(leader)}</span>
    {/if}
  {/snippet}
</Summary>
