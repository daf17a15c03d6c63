<script lang="ts">
  import type { SessionInfo } from "coordinator-sdk/protocol";

  import { count, plural, process, span } from "../../lib/format";
  import { href } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import Card from "../../ui/Card.svelte";
  import Filter from "../../ui/Filter.svelte";
  import Head from "../../ui/Head.svelte";
  import List from "../../ui/List.svelte";
  import { matching } from "../../ui/matching";
  import type { Column } from "../../ui/table";
  import Leases from "./Leases.svelte";
  import Time, { timeLeft } from "./Time.svelte";

  const HOLDS_SHOWN = 3;
  const answer = read("sessions.list", undefined, { everyMs: 2_000 });
  const sessions = $derived(answer.value?.sessions ?? []);
  // Sessions closest to expiry come first.
  const shown = $derived(sessions.toSorted((a, b) => a.remaining_ms - b.remaining_ms));

  function moreOf(holds: string[]): string {
    return holds.length > HOLDS_SHOWN ? `and ${count(holds.length - HOLDS_SHOWN)} more` : "";
  }

  const COLUMNS: Column<SessionInfo>[] = [
    { title: "Process", kind: "name", value: process, note: ({ session, actor }) => (actor ? `${session} · ${actor}` : session) },
    { title: "Remaining", width: 130, value: ({ remaining_ms }) => remaining_ms, text: ({ remaining_ms }) => timeLeft(remaining_ms), cell: remaining },
    { title: "Holds", value: ({ holds }) => holds.length, text: ({ holds }) => [...holds.slice(0, HOLDS_SHOWN), moreOf(holds)].join(" "), cell: held, isOptional: true },
    { title: "TTL", kind: "number", width: 90, value: ({ ttl_ms }) => ttl_ms, text: ({ ttl_ms }) => span(ttl_ms), isOptional: true },
    { title: "Age", kind: "age", width: 100, value: ({ opened_ms }) => opened_ms, isOptional: true },
  ];
</script>

{#snippet remaining({ remaining_ms, ttl_ms }: SessionInfo)}<Time leftMs={remaining_ms} ttlMs={ttl_ms} />{/snippet}
{#snippet held({ holds }: SessionInfo)}
  {#each holds.slice(0, HOLDS_SHOWN) as name (name)}<span class="tag cut">{name}</span>{" "}{/each}
  <span class="small dim">{moreOf(holds)}</span>
{/snippet}

<Head title="Sessions and leases">
  {#snippet summary()}
    {#if answer.value}
      {plural(sessions.length, "session")}. When a session expires, everything that it holds is released.
    {/if}
  {/snippet}
  {#snippet actions()}<Filter label="Filter sessions and leases" />{/snippet}
</Head>
<Card title="Sessions">
  <List
    of={answer}
    total={sessions.length}
    items={matching(shown, COLUMNS, ({ holds }) => holds)}
    columns={COLUMNS}
    keyOf={({ session }) => session}
    href={({ session }) => href("sessions", [session])}
    label="Sessions"
    noun="session"
    none="No sessions are open."
  />
</Card>
<Card title="Leases"><Leases /></Card>
