<script lang="ts">
  import type { TopicInfo } from "coordinator-sdk/protocol";

  import { EXAMPLE } from "../../lib/example";
  import { count, plural, size, span } from "../../lib/format";
  import { records } from "../../lib/systemkey";
  import { dialog } from "../../state/dialog.svelte";
  import { place } from "../../state/place.svelte";
  import { readListing } from "../../state/listing.svelte";
  import { session } from "../../state/session.svelte";
  import { ticking } from "../../state/ticking.svelte";
  import Card from "../../ui/Card.svelte";
  import Listing from "../../ui/Listing.svelte";
  import Since from "../../ui/Since.svelte";
  import Subscriptions from "../../ui/Subscriptions.svelte";
  import type { Column } from "../../ui/table";
  import Keep from "./Keep.svelte";
  import { keeps, perSecond, Rates } from "./topics";

  // New messages do not trigger a reload; their counts are polled.
  const answer = readListing("topics.list", {
    scopes: () => [records(place.namespace, "topics", "topic")],
    everyMs: 1_000,
  });
  const topics = $derived((answer.value?.topics ?? []).map((topic) => ({ ...topic, name: topic.topic })));
  const measured = new Rates();
  const rates = $derived(place.isPast ? new Map<string, number>() : measured.add(topics, Date.now()));
  const messages = $derived(topics.reduce((sum, topic) => sum + topic.messages, 0));

  const COLUMNS: Column<TopicInfo & { name: string }>[] = [
    {
      title: "Last message",
      kind: "age",
      width: 130,
      value: ({ last_message_ms }) => last_message_ms,
      text: ({ last_message_ms }) => (last_message_ms ? `${span(ticking.now - last_message_ms)} ago` : ""),
      cell: lastMessage,
    },
    { title: "Rate", kind: "number", width: 80, value: ({ topic }) => rates.get(topic), text: ({ topic }) => perSecond(rates.get(topic)), isOptional: true },
    { title: "Messages", kind: "number", width: 100, value: ({ messages }) => messages, isOptional: true },
    { title: "Sequence range", kind: "number", width: 170, value: ({ last_sequence }) => last_sequence, text: sequences, isOptional: true },
    { title: "Size", kind: "number", width: 90, value: ({ bytes }) => bytes, text: ({ bytes }) => size(bytes), isOptional: true },
    { title: "Retention", width: 250, text: ({ retention }) => keeps(retention), tone: () => "dim", isOptional: true },
  ];

  function sequences({ messages, first_sequence, last_sequence }: TopicInfo): string {
    if (messages) return `${count(first_sequence)} – ${count(last_sequence)}`;
    return last_sequence ? `Empty (last: ${count(last_sequence)})` : "–";
  }
</script>

{#snippet lastMessage({ last_message_ms }: TopicInfo)}
  {#if last_message_ms}<Since ms={last_message_ms} /> ago{:else}<span class="dim">–</span>{/if}
{/snippet}

<Listing
  domain="topics"
  of={answer}
  items={topics}
  columns={COLUMNS}
  noun="topic"
  about="{plural(topics.length, 'topic')} with {plural(messages, 'stored message')}."
  none="There are no topics"
  command={`coordctl topic publish ${EXAMPLE} '{"id": 1}'`}
>
  {#snippet buttons()}
    {#if session.mayChange("topic:operate", "")}
      <button type="button" onclick={() => dialog.open(Keep, {})}>New topic…</button>
    {/if}
  {/snippet}
</Listing>
{#if !place.isPast}<Card title="Subscriptions on this member"><Subscriptions /></Card>{/if}
