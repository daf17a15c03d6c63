<script lang="ts">
  import type { SemaphoreHolder, SemaphoreInfo } from "coordinator-sdk/protocol";

  import type { Grant, Kind } from "../../lib/grants";
  import { count, plural, process } from "../../lib/format";
  import { cluster } from "../../state/cluster.svelte";
  import { place } from "../../state/place.svelte";
  import Grants from "../../ui/Grants.svelte";

  function grantOf({ name, limit, taken, holders, queue, waiting }: SemaphoreInfo): Grant<SemaphoreHolder> {
    const waiters = queue.map((waiter) => ({
      ...waiter,
      reason: [`wants ${plural(waiter.permits, "permit")}`, waiter.reason].filter(Boolean).join(" · "),
    }));
    return { name, holder: null, shared: { limit, taken, holders }, queue: waiters, waiting };
  }

  const SEMAPHORES: Kind<SemaphoreInfo, SemaphoreHolder> = {
    domain: "semaphores",
    grantOf,
    noun: "semaphore",
    about: (used, waiting) => `${count(used)} in use, ${plural(waiting, "client")} waiting.`,
    filter: "name",
    none: "No semaphore is in use",
    noneFits: "No semaphore in use",
    command: "coordctl lock gpu --permits 4 -- ./train.sh",
    token: "permits taken",
    line: "Holders and queue",
    permission: "lock:force-release",
    verb: "Release permits",
    question: "Release permits of",
    hasReason: true,
    end: (name, { ticket }, reason) =>
      cluster.client.call("semaphores.cancel", { namespace: place.namespace, name, ticket, reason }),
  };
</script>

<Grants kind={SEMAPHORES}>
  {#snippet details(holder)}
    <span class="small">
      {plural(holder.permits, "permit")}, fencing token
      <span class="mono">{count(holder.token)}</span>
      {#if holder.reason}· {holder.reason}{/if}
    </span>
  {/snippet}
  {#snippet loss(holder)}
    This takes {plural(holder.permits, "permit")} from <strong class="name">{holder.owner}</strong>
    ({process(holder)}) and gives them to those who wait. The old holder keeps running and may not
    notice at once;
  {/snippet}
</Grants>
