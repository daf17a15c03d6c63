<script lang="ts">
  import { count, plural } from "../../lib/format";
  import { cluster } from "../../state/cluster.svelte";
  import { place } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import Card from "../../ui/Card.svelte";
  import Filter from "../../ui/Filter.svelte";
  import Head from "../../ui/Head.svelte";
  import List from "../../ui/List.svelte";
  import Subscriptions from "../../ui/Subscriptions.svelte";
  import { rangeOf } from "./ranges";
  import Slow from "./Slow.svelte";

  const STATES: Record<string, string> = {
    synced: "has everything",
    waiting: "waits for a revision to come",
    ready: "is being fed",
    blocked: "has no credit: its client asks for no more",
    stalled: "its client does not read",
  };
  const LAG = 1_000;

  const answer = read("cluster.streams", undefined, { everyMs: 2_000 });
  const streams = $derived(
    (answer.value?.streams ?? []).map((stream, at) => ({ ...stream, at, range: rangeOf(stream) })),
  );
  const shown = $derived(
    streams.filter(({ peer, user, operation, range }) =>
      [peer, user, operation, range].some((word) => word.includes(place.wanted)),
    ),
  );
</script>

<Head title="Watchers and subscriptions">
  {#snippet summary()}
    {#if answer.value}
      {plural(answer.value.total, "stream")} of clients at member {cluster.hello?.member_name}, the
      slowest first{#if answer.value.others}; {plural(answer.value.others, "watch")} over gRPC
        or of the member itself{/if}.
    {/if}
  {/snippet}
  {#snippet actions()}<Filter label="Filter streams by client, user or what they watch" />{/snippet}
</Head>
<Card title="Streams over WebSockets">
  <List
    of={answer}
    total={streams.length}
    items={shown}
    keyOf={({ at }) => at}
    label="Streams"
    noun="stream"
    none="No stream is open."
    rowHeight={48}
    columns="minmax(0, 1.4fr) minmax(0, 1fr) 80px 90px"
    narrow="minmax(0, 1fr) 80px"
  >
    {#snippet head()}
      <span>What</span><span class="wide">Client</span><span class="wide">State</span>
      <span class="right">Behind</span>
    {/snippet}
    {#snippet row({ range, operation, peer, user, client, state, lag })}
      <span class="lines">
        <span class="name">{range}</span>
        <span class="small dim">{operation}</span>
      </span>
      <span class="lines wide">
        <span class="mono small">{peer}</span>
        <span class="small dim">{user || client}</span>
      </span>
      <span class="small dim wide" title={STATES[state]}>{state}</span>
      <span class="number" class:warn={lag > LAG}>
        {#if lag > LAG}<span aria-hidden="true">▲</span>{/if}
        {count(lag)}<span class="visually-hidden"> revisions behind</span>
      </span>
    {/snippet}
  </List>
</Card>
<Card title="Subscriptions to topics"><Subscriptions /></Card>
<Card title="Slowest requests of the last hour"><Slow /></Card>
