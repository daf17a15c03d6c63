<script lang="ts">
  import type { LockHolder, LockInfo } from "coordinator-sdk/protocol";

  import { EXAMPLE } from "../../lib/example";
  import type { Grant, Kind } from "../../lib/grants";
  import { plural, span } from "../../lib/format";
  import { fullName, holderName, ownerNote } from "../../lib/holders";
  import { place } from "../../state/place.svelte";
  import { recentLocks, type ListedLock } from "../../state/recent-locks.svelte";
  import { ticking } from "../../state/ticking.svelte";
  import Grants from "../../ui/Grants.svelte";
  import Lasting from "../../ui/Lasting.svelte";
  import LockState, { stateText } from "../../ui/LockState.svelte";
  import Since from "../../ui/Since.svelte";
  import type { Column } from "../../ui/table";

  const recent = recentLocks();

  function grantOf({ shared, holders, ...lock }: LockInfo): Grant<LockHolder> {
    const queue = lock.queue.map((waiter) => ({
      ...waiter,
      reason: [
        waiter.shared && "shared mode",
        waiter.also.length && `together with ${waiter.also.join(", ")}`,
        waiter.reason,
      ]
        .filter(Boolean)
        .join(" · "),
    }));
    if (!shared) return { ...lock, queue };
    return { ...lock, queue, holder: null, shared: { taken: holders.length, holders } };
  }

  const LOCKS: Kind<ListedLock, LockHolder> = {
    domain: "locks",
    grantOf,
    noun: "lock",
    about: (held, waiting) => `${plural(held, "lock")} held, ${plural(waiting, "client")} waiting.`,
    none: "No locks are held",
    free: "is not held",
    command: `coordctl lock ${EXAMPLE} -- sleep 60`,
    token: "Fencing token",
    permission: "lock:force-release",
    verb: "Release lock",
    question: "Release",
    hasReason: true,
    end: (client, name, { token, ticket }, reason, isShared) =>
      client.call("locks.force_release", {
        namespace: place.namespace,
        name,
        reason,
        token,
        ...(isShared && { ticket }),
      }).then(({ released }) => released),
  };

  function tone({ last }: ListedLock): string {
    return last ? "dim" : "";
  }

  function holderNote({ holder, last, shared, holders }: ListedLock): string {
    const party = holder ?? last;
    const role = last ? "Last holder" : shared ? `Shared, ${plural(holders.length, "holder")}` : "Current holder";
    return [party && ownerNote(party), role].filter(Boolean).join(" · ");
  }

  function heldText({ holder, last }: ListedLock): string {
    if (last) return `Last used ${span(ticking.now - last.time_ms)} ago`;
    return holder ? span(ticking.now - holder.since_ms) : "";
  }

  const COLUMNS: Column<ListedLock>[] = [
    {
      title: "State",
      width: 160,
      value: ({ last, waiting }) => (last ? 1 : -waiting),
      text: stateText,
      cell: lockState,
      isOptional: true,
      movesBelowName: true,
    },
    {
      title: "Holder",
      kind: "name",
      value: ({ holder, last }) => (holder ? holderName(holder) : last && holderName(last)),
      note: holderNote,
      tone,
    },
    {
      title: "Held for",
      kind: "age",
      width: 110,
      value: ({ holder }) => holder?.since_ms,
      text: heldText,
      cell: held,
      tone,
      isOptional: true,
    },
    { title: "Fencing token", kind: "number", width: 170, value: ({ holder }) => holder?.token, text: ({ holder }) => String(holder?.token ?? "–"), isOptional: true },
    { title: "Reason", value: ({ holder }) => holder?.reason, isOptional: true },
  ];
</script>

{#snippet lockState(lock: ListedLock)}<LockState {lock} />{/snippet}
{#snippet held({ holder, last }: ListedLock)}
  <span class="held">
    {#if last}
      <span>Last used</span> <span class="small"><Since ms={last.time_ms} /> ago</span>
    {:else if holder}<Lasting ms={holder.since_ms} />{/if}
  </span>
{/snippet}

<Grants kind={{ ...LOCKS, command: recent() ? LOCKS.command : "" }} columns={COLUMNS} recent={recent() ?? []}>
  {#snippet details(holder)}
    {#if holder.reason}<span class="small">Reason: {holder.reason}</span>{/if}
    {#if holder.also.length}
      <span class="small">Acquired together with <span class="name">{holder.also.join(", ")}</span></span>
    {/if}
  {/snippet}
  {#snippet loss(holder, next, others)}
    <strong class="name">{fullName(holder)}</strong> will lose the lock.
    {#if holder.also.length}
      It will also lose <span class="name">{holder.also.join(", ")}</span>.
    {/if}
    {#if others}
      {plural(others, "other holder")} will keep the lock.
    {:else if next?.also?.length}
      The lock will be reserved for <strong class="name">{fullName(next)}</strong>, which is also waiting for
      <span class="name">{next.also.join(", ")}</span>.
    {:else if next}
      <strong class="name">{fullName(next)}</strong> will acquire the lock next.
    {:else}
      No clients are waiting, so the lock will be free.
    {/if}
    The former holder will keep running and may not notice immediately.
  {/snippet}
</Grants>

<style>
  /* A row has the same height whether its lock is held or free. */
  .held {
    display: grid;
    align-content: center;
    min-height: 2lh;
  }
</style>
