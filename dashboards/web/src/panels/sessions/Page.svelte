<script lang="ts">
  import type { SessionInfo } from "coordinator-sdk/protocol";

  import { plural, process, span } from "../../lib/format";
  import { href, place } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import Card from "../../ui/Card.svelte";
  import Filter from "../../ui/Filter.svelte";
  import Head from "../../ui/Head.svelte";
  import List from "../../ui/List.svelte";
  import Leases from "./Leases.svelte";
  import Time from "./Time.svelte";

  const HOLDS_SHOWN = 4;
  const answer = read("sessions.list", undefined, { everyMs: 2_000 });
  const sessions = $derived(answer.value?.sessions ?? []);
  // Sessions closest to expiry come first.
  const shown = $derived(sessions.filter(fits).toSorted((a, b) => a.remaining_ms - b.remaining_ms));

  function fits({ session, application, host, actor, pid, holds }: SessionInfo): boolean {
    const words = [session, application, host, actor, String(pid), ...holds];
    return words.some((word) => word.includes(place.wanted));
  }
</script>

<Head title="Sessions and leases">
  {#snippet summary()}
    {#if answer.value}
      {plural(sessions.length, "session")}: a client that holds something. Leases without a client are
      below.
    {/if}
  {/snippet}
  {#snippet actions()}<Filter label="Filter sessions by process, user or what they hold" />{/snippet}
</Head>
<Card title="Sessions">
  <List
    of={answer}
    total={sessions.length}
    items={shown}
    keyOf={({ session }) => session}
    href={({ session }) => href("sessions", [session])}
    label="Sessions"
    noun="session"
    none="Nobody has a session: no locks, no leaderships and no instances hang on one."
    rowHeight={52}
    columns="minmax(0, 1fr) 130px minmax(0, 1.2fr) 90px"
    narrow="minmax(0, 1fr) 90px"
  >
    {#snippet row(session)}
      <span class="lines">
        <span class="name">{process(session)}</span>
        <span class="small dim mono">{session.session}{session.actor ? ` · ${session.actor}` : ""}</span>
      </span>
      <Time leftMs={session.remaining_ms} ttlMs={session.ttl_ms} />
      <span class="cut wide">
        {#each session.holds.slice(0, HOLDS_SHOWN) as held (held)}<span class="tag">{held}</span>{" "}{/each}
        {#if session.holds.length > HOLDS_SHOWN}
          <span class="small">+ {session.holds.length - HOLDS_SHOWN}</span>
        {/if}
      </span>
      <span class="small dim wide">TTL {span(session.ttl_ms)}</span>
    {/snippet}
  </List>
</Card>
<Card title="Leases"><Leases /></Card>
