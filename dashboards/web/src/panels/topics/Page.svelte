<script lang="ts">
  import { records } from "../../lib/systemkey";
  import { count, plural, size } from "../../lib/format";
  import { href, place } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import Card from "../../ui/Card.svelte";
  import Filter from "../../ui/Filter.svelte";
  import Head from "../../ui/Head.svelte";
  import List from "../../ui/List.svelte";
  import Subscriptions from "../../ui/Subscriptions.svelte";
  import Keep from "./Keep.svelte";
  import { keeps, perSecond, Rates } from "./topics";

  let isCreating = $state(false);
  // New messages do not trigger a reload; their counts are polled.
  const answer = read("topics.list", undefined, {
    scopes: () => [records(place.namespace, "topics", "topic")],
    everyMs: 1_000,
  });
  const topics = $derived(answer.value?.topics ?? []);
  const measured = new Rates();
  const rates = $derived(place.isPast ? new Map<string, number>() : measured.add(topics, Date.now()));
  const messages = $derived(topics.reduce((sum, topic) => sum + topic.messages, 0));
</script>

<Head title="Topics">
  {#snippet summary()}
    {#if answer.value}
      {plural(topics.length, "topic")} with {plural(messages, "message")} kept.
    {/if}
  {/snippet}
  {#snippet actions()}
    <Filter label="Filter topics by name" />
    {#if session.mayChange("topic:operate", "")}
      <button type="button" onclick={() => (isCreating = true)}>New topic…</button>
    {/if}
  {/snippet}
</Head>

<Card>
  <List
    of={answer}
    total={topics.length}
    items={topics.filter(({ topic }) => topic.includes(place.wanted))}
    keyOf={({ topic }) => topic}
    href={({ topic }) => href("topics", [topic])}
    label="Topics"
    noun="topic"
    none="There is no topic in this namespace."
    command={`coordctl topic publish orders.created '{"id": 1}'`}
    rowHeight={40}
    maxHeight={640}
    columns="minmax(0, 1fr) 80px 90px 170px 80px 230px"
    narrow="minmax(0, 1fr) 52px 66px"
    isBroad
  >
    {#snippet head()}
      <span>Topic</span><span class="right">Rate</span><span class="right">Messages</span>
      <span class="right wide">Sequences</span><span class="right wide">Size</span>
      <span class="wide">Keeps</span>
    {/snippet}
    {#snippet row({ topic, messages, first_sequence, last_sequence, bytes, retention })}
      <strong class="name cut">{topic}</strong>
      <span class="number" data-fact="rate">{perSecond(rates.get(topic))}</span>
      <span class="number">{count(messages)}<span class="visually-hidden"> messages</span></span>
      <span class="number wide">
        {#if messages}{count(first_sequence)} – {count(last_sequence)}
        {:else if last_sequence}after {count(last_sequence)}{/if}
      </span>
      <span class="number wide">{size(bytes)}</span>
      <span class="small dim wide">{keeps(retention)}</span>
    {/snippet}
  </List>
</Card>
{#if !place.isPast}<Card title="Subscriptions at this member"><Subscriptions /></Card>{/if}
{#if isCreating}<Keep close={() => (isCreating = false)} />{/if}
