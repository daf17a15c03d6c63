<script lang="ts">
  import { plural } from "../../lib/format";
  import { cluster } from "../../state/cluster.svelte";
  import { read } from "../../state/resource.svelte";
  import Card from "../../ui/Card.svelte";
  import Filter from "../../ui/Filter.svelte";
  import Head from "../../ui/Head.svelte";
  import List from "../../ui/List.svelte";
  import { matching } from "../../ui/matching";
  import OnlyThisMember from "../../ui/OnlyThisMember.svelte";
  import Subscriptions from "../../ui/Subscriptions.svelte";
  import { lagColumn, type Column } from "../../ui/table";
  import { rangeOf } from "./ranges";
  import Slow from "./Slow.svelte";

  const STATES: Record<string, string> = {
    synced: "up to date",
    waiting: "waiting for a future revision",
    ready: "sending events",
    blocked: "waiting for the client to request more events",
    stalled: "client is not reading",
  };

  const answer = read("cluster.streams", undefined, { everyMs: 2_000 });
  const streams = $derived(
    (answer.value?.streams ?? []).map((stream, at) => ({ ...stream, at, range: rangeOf(stream) })),
  );

  const COLUMNS: Column<(typeof streams)[number]>[] = [
    { title: "Target", kind: "name", value: ({ range }) => range, note: ({ operation }) => operation },
    { title: "Client", kind: "name", value: ({ peer }) => peer, note: ({ user, client }) => user || client },
    { title: "State", value: ({ state }) => state, note: ({ state }) => STATES[state] ?? "" },
    lagColumn("revisions"),
  ];
</script>

<Head title="Watchers and subscriptions">
  {#snippet summary()}
    {#if answer.value}
      Member <code>{cluster.hello?.member_name}</code> is serving {plural(answer.value.total, "client stream")}.
      {#if answer.value.others}
        It also has {plural(answer.value.others, "gRPC or internal watch")}.
      {/if}
    {/if}
  {/snippet}
  {#snippet actions()}<Filter label="Filter streams" />{/snippet}
</Head>
<Card title="WebSocket streams">
  <OnlyThisMember />
  <List
    of={answer}
    total={streams.length}
    items={matching(streams, COLUMNS)}
    columns={COLUMNS}
    keyOf={({ at }) => at}
    label="Streams"
    noun="stream"
    none="No streams are open."
    isPartial={(answer.value?.total ?? 0) > streams.length}
    step={20}
  />
</Card>
<Card title="Topic subscriptions"><Subscriptions /></Card>
<Card title="Slowest requests in the last hour"><OnlyThisMember /><Slow /></Card>
