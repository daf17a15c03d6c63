<!-- Subscribers and their lag; each member reports only its own. -->
<script lang="ts">
  import type { SubscriptionInfo } from "coordinator-sdk/protocol";

  import { count } from "../lib/format";
  import { href, place } from "../state/place.svelte";
  import { read } from "../state/resource.svelte";
  import { session } from "../state/session.svelte";
  import List from "./List.svelte";
  import OnlyThisMember from "./OnlyThisMember.svelte";
  import { lagColumn, type Column } from "./table";

  let { topic = "" }: { topic?: string } = $props();

  const POSITIONS = 4;
  const mayRead = $derived(session.may("topic:operate", topic || "*", place.namespace));
  const answer = read("topics.subscribers", () => ({ topic }), { everyMs: 2_000, isWanted: () => mayRead });

  const COLUMNS: Column<SubscriptionInfo>[] = [
    {
      title: "Pattern",
      kind: "name",
      value: ({ pattern }) => pattern,
      note: ({ headers }) => Object.entries(headers).map(([name, value]) => `${name}=${value}`).join(", "),
    },
    { title: "Subscriber", value: ({ name, peer }) => name || peer },
    { title: "Positions", cell: positions },
    lagColumn("messages"),
  ];
</script>

{#snippet positions(subscription: SubscriptionInfo)}
  {@const all = Object.entries(subscription.positions)}
  <span class="small mono">
    {#each all.slice(0, POSITIONS) as [name, position] (name)}
      <a
        title="Show the next message for this subscriber"
        href={href("topics", [name], new URLSearchParams({ from: String(position + 1) }))}
        >{name}: {count(position)}</a
      >{" "}
    {/each}
    {#if all.length > POSITIONS}and {count(all.length - POSITIONS)} more{/if}
  </span>
{/snippet}

{#if mayRead}
  <OnlyThisMember />
  <List
    of={answer}
    items={answer.value?.subscriptions.toSorted((a, b) => b.lag - a.lag) ?? []}
    columns={COLUMNS}
    label="Subscriptions"
    noun="subscription"
    none="No subscribers are connected to this member."
  />
{:else}
  <p class="dim">Subscriptions require the <code>topic:operate</code> permission on {topic ? "this topic" : "all topics"}.</p>
{/if}
