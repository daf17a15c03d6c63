<script lang="ts">
  import type { LockHolder, LockInfo } from "coordinator-sdk/protocol";

  import type { Grant, Kind } from "../../lib/grants";
  import { count, plural, process } from "../../lib/format";
  import { cluster } from "../../state/cluster.svelte";
  import { place } from "../../state/place.svelte";
  import Grants from "../../ui/Grants.svelte";

  function grantOf({ shared, holders, ...lock }: LockInfo): Grant<LockHolder> {
    const queue = lock.queue.map((waiter) => ({
      ...waiter,
      reason: [
        waiter.shared && "shares it",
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
    about: (held, waiting) => `${count(held)} held, ${plural(waiting, "client")} waiting.`,
    filter: "name or owner",
    none: "No lock is held",
    noneFits: "No lock that is held",
    command: "coordctl lock nightly-report -- ./report.sh",
    token: "fencing token",
    permission: "lock:force-release",
    verb: "Release lock",
    question: "Release",
    hasReason: true,
    end: (name, { token, ticket }, reason, isShared) =>
      cluster.client.call("locks.force_release", {
        namespace: place.namespace,
        name,
        reason,
        token,
        ...(isShared && { ticket }),
      }),
  };
</script>

<Grants kind={LOCKS}>
  {#snippet details(holder)}
    {#if holder.reason}<span class="small">Reason: {holder.reason}</span>{/if}
    {#if holder.also.length}
      <span class="small">Together with <span class="name">{holder.also.join(", ")}</span></span>
    {/if}
  {/snippet}
  {#snippet loss(holder, next, others)}
    This takes the lock from <strong class="name">{holder.owner}</strong> ({process(holder)})
    {#if others}
      and leaves it to {plural(others, "other")}.
    {:else if next?.also?.length}
      and keeps it for <strong class="name">{next.owner}</strong>, who also wants
      <span class="name">{next.also.join(", ")}</span>.
    {:else if next}
      and gives it to <strong class="name">{next.owner}</strong>.
    {:else}
      . Nobody waits for it: it will be free.
    {/if}
    {#if holder.also.length}
      It loses <span class="name">{holder.also.join(", ")}</span>, too.
    {/if}
    The old holder keeps running and may not notice at once;
  {/snippet}
</Grants>
