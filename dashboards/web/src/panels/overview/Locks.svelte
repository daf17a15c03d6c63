<!-- The held locks with the longest queues, and the most recently used ones. A shared lock counts once, as on its page. -->
<script lang="ts">
  import { count } from "../../lib/format";
  import { withRecent } from "../../lib/grants";
  import { fullName } from "../../lib/holders";
  import { covers } from "../../state/listing.svelte";
  import { recentLocks, type ListedLock } from "../../state/recent-locks.svelte";
  import { hideReleasedLocks } from "../../state/resolved";
  import LockState from "../../ui/LockState.svelte";
  import Since from "../../ui/Since.svelte";
  import Summary from "./Summary.svelte";
  import { polled } from "./polled";

  const answer = polled("locks.list");
  const locks = $derived(
    (answer.value?.locks ?? []).filter(({ holder, shared }) => holder || shared).sort((a, b) => b.waiting - a.waiting),
  );
  const recent = recentLocks();
  const items = $derived(withRecent<ListedLock>(locks, recent()?.filter(({ name }) => covers(answer, name)) ?? []));
  hideReleasedLocks((name) => {
    if (!answer.value || !covers(answer, name)) return undefined;
    const lock = locks.find((each) => each.name === name);
    return lock?.shared ? lock.holders : lock?.holder ? [lock.holder] : [];
  });
</script>

<Summary
  title="Locks"
  panel="locks"
  of={answer}
  {items}
  nameOf={({ name }) => name}
  counted={locks.length}
  total="held"
  isByName
  empty="No locks are held"
>
  {#snippet badge(lock)}<LockState {lock} />{/snippet}
  {#snippet detail({ holder, holders, shared, last })}
    {#if last}
      <span class="dim">used <Since ms={last.time_ms} /> ago by <span class="name">{fullName(last)}</span></span>
    {:else if shared}
      <span class="dim">shared by</span> {count(holders.length)}
    {:else}
      <span class="dim">held by</span> <span class="name">{holder && fullName(holder)}</span>
    {/if}
  {/snippet}
</Summary>
