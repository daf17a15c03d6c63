<script lang="ts">
  import type { SemaphoreHolder, SemaphoreInfo } from "coordinator-sdk/protocol";

  import { EXAMPLE } from "../../lib/example";
  import type { Grant, Kind } from "../../lib/grants";
  import { count, plural } from "../../lib/format";
  import { fullName } from "../../lib/holders";
  import { place } from "../../state/place.svelte";
  import Grants from "../../ui/Grants.svelte";
  import type { Column } from "../../ui/table";

  function grantOf({ name, limit, taken, holders, queue, waiting }: SemaphoreInfo): Grant<SemaphoreHolder> {
    const waiters = queue.map((waiter) => ({
      ...waiter,
      reason: [`requested ${plural(waiter.permits, "permit")}`, waiter.reason].filter(Boolean).join(" · "),
    }));
    return { name, holder: null, shared: { limit, taken, holders }, queue: waiters, waiting };
  }

  const SEMAPHORES: Kind<SemaphoreInfo, SemaphoreHolder> = {
    domain: "semaphores",
    grantOf,
    noun: "semaphore",
    about: (used, waiting) => `${plural(used, "semaphore")} in use, ${plural(waiting, "client")} waiting.`,
    none: "No semaphores are in use",
    free: "is not in use",
    command: `coordctl lock ${EXAMPLE} --permits 4 -- sleep 60`,
    token: "Permits in use",
    line: "Holders and queue",
    permission: "lock:force-release",
    verb: "Release permits",
    question: "Release permits for",
    hasReason: true,
    end: (client, name, { ticket }, reason) =>
      client.call("semaphores.cancel", { namespace: place.namespace, name, ticket, reason }).then(({ changed }) => changed),
  };

  const COLUMNS: Column<SemaphoreInfo>[] = [
    {
      title: "Permits in use",
      kind: "number",
      width: 120,
      value: ({ taken }) => taken,
      text: ({ taken, limit }) => `${count(taken)} of ${count(limit)}`,
    },
    { title: "Available", kind: "number", width: 120, value: ({ taken, limit }) => Math.max(0, limit - taken), isOptional: true },
    { title: "Waiting", kind: "number", width: 80, value: ({ waiting }) => waiting },
  ];
</script>

<Grants kind={SEMAPHORES} columns={COLUMNS}>
  {#snippet details(holder)}
    <span class="small">
      {plural(holder.permits, "permit")}, fencing token
      <span class="mono">{holder.token}</span>
      {#if holder.reason}· {holder.reason}{/if}
    </span>
  {/snippet}
  {#snippet loss(holder)}
    <strong class="name">{fullName(holder)}</strong> will lose
    {plural(holder.permits, "permit")}, which waiting clients can then acquire. The former holder will
    keep running and may not notice immediately.
  {/snippet}
</Grants>
