<!-- The messages from a sequence or a time on, or those with a header; kept in the address. -->
<script lang="ts">
  import type { TopicInfo } from "coordinator-sdk/protocol";

  import { count } from "../../lib/format";
  import { Attempt } from "../../state/attempt.svelte";
  import { cluster } from "../../state/cluster.svelte";
  import { place } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import { parseMoment, zoneHint } from "../../state/times.svelte";
  import Card from "../../ui/Card.svelte";
  import Empty from "../../ui/Empty.svelte";
  import Loaded from "../../ui/Loaded.svelte";
  import Message from "./Message.svelte";
  import { headerOf } from "./topics";

  let { topic }: { topic: TopicInfo } = $props();

  const uid = $props.id();
  const SHOWN = 50;
  const from = $derived(Math.max(0, Math.floor(Number(place.filters.get("from")) || 0)));
  const header = $derived(place.filters.get("header") ?? "");
  const headers = $derived(headerOf(header));
  const search = new Attempt();
  const answer = read("topics.read", () => ({
    topic: topic.topic,
    first: from || Number.MAX_SAFE_INTEGER,
    limit: SHOWN,
    headers,
  }));
  const next = $derived(answer.value?.next_sequence ?? 0);
  const messages = $derived(from ? (answer.value?.messages ?? []) : []);

  function go(sequence: number): void {
    place.filter("from", sequence > 0 ? String(sequence) : "");
  }

  function goToTime(text: string): void {
    const ms = parseMoment(text);
    if (!Number.isFinite(ms)) return;
    void search.run(async () => {
      const request = { namespace: place.namespace, topic: topic.topic, since_ms: ms, limit: 1 };
      const { messages } = await cluster.client.call("topics.read", request);
      go(messages[0]?.sequence ?? topic.last_sequence + 1);
    });
  }

  function select(text: string): void {
    place.filter("header", text.trim());
    if (!from) go(Math.max(1, topic.first_sequence));
  }
</script>

<Card title="Find messages">
  <div class="row">
    <label for="{uid}-from">Sequence number</label>
    <input
      id="{uid}-from"
      class="mono"
      type="number"
      min="1"
      placeholder={topic.messages ? `${topic.first_sequence} – ${topic.last_sequence}` : ""}
      value={from || ""}
      onchange={(event) => go(Number(event.currentTarget.value))}
    />
    <label for="{uid}-time">or time{zoneHint()}</label>
    <input
      id="{uid}-time"
      type="datetime-local"
      step="1"
      onchange={(event) => goToTime(event.currentTarget.value)}
    />
    <label for="{uid}-header">with header</label>
    <input
      id="{uid}-header"
      class="mono"
      placeholder="name=value"
      value={header}
      onchange={(event) => select(event.currentTarget.value)}
    />
    {#if from}
      <button type="button" disabled={from <= topic.first_sequence} onclick={() => go(Math.max(1, from - SHOWN))}>
        Earlier
      </button>
      <button type="button" disabled={next <= from} onclick={() => go(next)}>
        Later
      </button>
      <button type="button" class="quiet" onclick={() => go(0)}>Close</button>
    {/if}
    {#if header && !Object.keys(headers).length}
      <span class="bad" role="alert">Enter the header as name=value.</span>
    {/if}
    {#if search.problem}<span class="bad" role="alert">{search.problem}</span>{/if}
  </div>
  {#if from}
    <Loaded of={answer}>
      {#if from < topic.first_sequence}
        <p class="dim small">Messages before sequence number {count(topic.first_sequence)} are no longer retained.</p>
      {/if}
      {#if messages.length}
        <ol class="divided" aria-label="Messages from sequence number {count(from)}" data-fact="earlier">
          {#each messages as message (message.sequence)}<Message {message} />{/each}
        </ol>
      {:else}
        <Empty>
          {#if header && next <= topic.last_sequence}
            No messages with sequence numbers {count(from)} to {count(next - 1)} have this header. Select Later to keep searching.
          {:else}
            No messages were found from sequence number {count(from)} onward. The latest sequence number is {count(topic.last_sequence)}.
          {/if}
        </Empty>
      {/if}
    </Loaded>
  {/if}
</Card>

<style>
  input {
    width: auto;
    max-width: 100%;
  }

  ol {
    margin-top: 10px;
  }

  @media (min-width: 641px) {
    input.mono {
      width: 150px;
    }
  }

  @media (max-width: 640px) {
    .row {
      display: grid;
      grid-template-columns: auto minmax(0, 1fr);
    }

    [role="alert"] {
      grid-column: 1 / -1;
    }
  }
</style>
