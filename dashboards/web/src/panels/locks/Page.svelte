<script lang="ts">
  import type { LockHolder, LockInfo } from "coordinator-sdk/protocol";

  import type { Grant, Kind } from "../../lib/grants";
  import { plural } from "../../lib/format";
  import { fullName, holderName, ownerNote } from "../../lib/holders";
  import { place } from "../../state/place.svelte";
  import Grants from "../../ui/Grants.svelte";
  import type { Column } from "../../ui/table";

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

  const LOCKS: Kind<LockInfo, LockHolder> = {
    domain: "locks",
    grantOf,
    noun: "lock",
    about: (held, waiting) => `${plural(held, "lock")} held, ${plural(waiting, "client")} waiting.`,
    none: "No locks are held",
    free: "is not held",
    command: "coordctl lock nightly-report -- ./report.sh",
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
      }),
  };

  const COLUMNS: Column<LockInfo>[] = [
    {
      title: "Holder",
      kind: "name",
      value: ({ holder }) => (holder ? holderName(holder) : undefined),
      note: ({ holder, shared, holders }) =>
        [holder && ownerNote(holder), shared && `Shared, ${plural(holders.length, "holder")}`].filter(Boolean).join(" · "),
      isOptional: true,
    },
    { title: "Held for", kind: "age", width: 100, value: ({ holder }) => holder?.since_ms },
    { title: "Waiting", kind: "number", width: 90, value: ({ waiting }) => waiting },
    { title: "Fencing token", kind: "number", width: 130, value: ({ holder }) => holder?.token, isOptional: true },
    { title: "Reason", value: ({ holder }) => holder?.reason, isOptional: true },
  ];
</script>

<Grants kind={LOCKS} columns={COLUMNS}>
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
