<script lang="ts">
  import type { LeaseInfo, SessionInfo } from "coordinator-sdk/protocol";

  import { count, inOrder, plural, process, span } from "../../lib/format";
  import { loadedUpTo, readListing } from "../../state/listing.svelte";
  import { href } from "../../state/place.svelte";
  import Card from "../../ui/Card.svelte";
  import Filter from "../../ui/Filter.svelte";
  import FirstPage from "../../ui/FirstPage.svelte";
  import Head from "../../ui/Head.svelte";
  import List from "../../ui/List.svelte";
  import { matching } from "../../ui/matching";
  import type { Column } from "../../ui/table";
  import { awaitedBy, heldBy } from "./objects";
  import Time, { timeLeft } from "./Time.svelte";

  const NAMES_SHOWN = 3;
  const answer = readListing("sessions.list", { everyMs: 2_000 });
  const sessions = $derived(answer.value?.sessions ?? []);
  const shown = $derived(sessions.toSorted((a, b) => inOrder(process(a), process(b))));
  const leaseList = readListing("leases.list", { everyMs: 3_000 });
  const leases = $derived(leaseList.value?.leases ?? []);

  function moreOf(names: string[]): string {
    return names.length > NAMES_SHOWN ? `and ${count(names.length - NAMES_SHOWN)} more` : "";
  }

  function textOf(names: string[]): string {
    return [...names.slice(0, NAMES_SHOWN), moreOf(names)].join(" ");
  }

  const REMAINING: Column<SessionInfo | LeaseInfo> = { title: "Remaining", width: 130, value: ({ remaining_ms }) => remaining_ms, text: ({ remaining_ms }) => timeLeft(remaining_ms), cell: remaining };
  const TTL: Column<SessionInfo | LeaseInfo> = { title: "TTL", kind: "number", width: 90, value: ({ ttl_ms }) => ttl_ms, text: ({ ttl_ms }) => span(ttl_ms), isOptional: true };
  const LEASE_COLUMNS: Column<LeaseInfo>[] = [{ title: "Lease", kind: "name", value: ({ lease }) => lease }, REMAINING, TTL];
  const COLUMNS: Column<SessionInfo>[] = [
    { title: "Process", kind: "name", value: process, note: ({ session, actor }) => (actor ? `${session} · ${actor}` : session) },
    REMAINING,
    { title: "Holds", value: (info) => heldBy(info).length, text: (info) => textOf(heldBy(info)), cell: held, isOptional: true },
    { title: "Waits for", value: (info) => awaitedBy(info).length, text: (info) => textOf(awaitedBy(info)), cell: awaited, isOptional: true },
    TTL,
    { title: "Age", kind: "age", width: 100, value: ({ opened_ms }) => opened_ms, isOptional: true },
  ];
</script>

{#snippet remaining({ remaining_ms, ttl_ms }: SessionInfo | LeaseInfo)}<Time leftMs={remaining_ms} ttlMs={ttl_ms} />{/snippet}
{#snippet held(info: SessionInfo)}{@render tags(heldBy(info))}{/snippet}
{#snippet awaited(info: SessionInfo)}{@render tags(awaitedBy(info))}{/snippet}
{#snippet tags(names: string[])}
  {#each names.slice(0, NAMES_SHOWN) as name (name)}<span class="tag cut">{name}</span>{" "}{/each}
  <span class="small dim">{moreOf(names)}</span>
{/snippet}

<Head title="Sessions and leases">
  {#snippet summary()}
    {#if loadedUpTo(answer) || loadedUpTo(leaseList)}
      <FirstPage />
    {:else if answer.value}
      {plural(sessions.length, "session")}. When a session expires, everything that it holds is released.
    {/if}
  {/snippet}
  {#snippet actions()}<Filter label="Filter sessions and leases" />{/snippet}
</Head>
<Card title="Sessions">
  <List
    of={answer}
    total={sessions.length}
    items={matching(shown, COLUMNS, (info) => [...heldBy(info), ...awaitedBy(info)])}
    columns={COLUMNS}
    keyOf={({ session }) => session}
    href={({ session }) => href("sessions", [session])}
    label="Sessions"
    noun="session"
    none="No sessions are open."
  />
</Card>
<Card title="Leases">
  <List
    of={leaseList}
    total={leases.length}
    items={matching(leases, LEASE_COLUMNS)}
    columns={LEASE_COLUMNS}
    keyOf={({ lease }) => lease}
    href={({ lease }) => href("sessions", [lease])}
    label="Leases"
    noun="lease"
    none="There are no leases other than those used by sessions."
    command="coordctl lease grant 60"
  />
</Card>
