<!-- The locks that are held, the longest queue first. A shared lock counts once, as on its page. -->
<script lang="ts">
  import { count } from "../../lib/format";
  import { fullName } from "../../lib/holders";
  import { hideReleasedLocks } from "../../state/resolved";
  import Summary from "./Summary.svelte";
  import { polled } from "./polled";

  const answer = polled("locks.list");
  const locks = $derived(
    (answer.value?.locks ?? []).filter(({ holder, shared }) => holder || shared).sort((a, b) => b.waiting - a.waiting),
  );
  hideReleasedLocks((name) => {
    if (!answer.value) return undefined;
    const lock = locks.find((each) => each.name === name);
    return lock?.shared ? lock.holders : lock?.holder ? [lock.holder] : [];
  });
</script>

<Summary title="Locks" panel="locks" of={answer} items={locks} nameOf={({ name }) => name} total="held" empty="No locks are held.">
  {#snippet detail({ holder, holders, shared, waiting })}
    {#if waiting}<span class="dim">{count(waiting)} waiting ·</span>{/if}
    {#if shared}
      <span class="dim">shared by</span> {count(holders.length)}
    {:else}
      <span class="dim">held by</span> <span class="name">{holder && fullName(holder)}</span>
    {/if}
  {/snippet}
</Summary>
