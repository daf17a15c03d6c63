<!-- A topic's delayed messages, which can be canceled here; hidden if there are none. -->
<script lang="ts">
  import type { PlannedMessage } from "coordinator-sdk/protocol";

  import { bytesOf, shown } from "../../lib/bytes";
  import { plural, size, span } from "../../lib/format";
  import { records } from "../../lib/systemkey";
  import { requireEffect } from "../../state/change.svelte";
  import { cluster } from "../../state/cluster.svelte";
  import { place } from "../../state/place.svelte";
  import { resource } from "../../state/resource.svelte";
  import { ticking } from "../../state/ticking.svelte";
  import { moment } from "../../state/times.svelte";
  import { ask } from "../../ui/ask";
  import Card from "../../ui/Card.svelte";
  import List from "../../ui/List.svelte";
  import type { Column } from "../../ui/table";

  let { topic }: { topic: string } = $props();

  /** Messages on one page. */
  const PAGE = 500;

  /** The page tokens visited so far; the last one is shown. */
  let pages = $state([""]);
  let hasTurned = $state(false);
  const answer = resource({
    key: () => [topic, pages.at(-1)],
    ask: () =>
      cluster.client.call("topics.planned", {
        namespace: place.namespace,
        pattern: topic,
        limit: PAGE,
        page: pages.at(-1)!,
      }),
    scopes: () => [records(place.namespace, "topics", "planned", topic)],
    isLiveOnly: true,
  });
  const next = $derived(answer.value?.next ?? "");
  // While another page is read, the card and its buttons stay.
  const isTurning = $derived(hasTurned && answer.value === undefined);
  const isPaged = $derived(pages.length > 1 || next !== "" || isTurning);
  // Pages are ordered by id; sorting by time needs the complete list.
  const messages = $derived.by(() => {
    const listed = answer.value?.messages ?? [];
    return isPaged ? listed : listed.toSorted((a, b) => a.at_ms - b.at_ms);
  });

  function turn(to: string[]): void {
    hasTurned = true;
    pages = to;
  }

  function cancel({ topic, id, at_ms }: PlannedMessage): void {
    ask({
      title: `Cancel message ${id}?`,
      verb: "Cancel message",
      name: id,
      text: `This message is scheduled for ${moment(at_ms)}. It will be deleted without being published.`,
      act: async (client) => {
        const { changed } = await client.call("topics.cancel", { namespace: place.namespace, topic, id });
        answer.reload();
        requireEffect(changed, "the message has already been published or canceled");
        return `The message ${id} was canceled.`;
      },
    });
  }

  function until(ms: number): string {
    return ms > ticking.now ? `in ${span(ms - ticking.now)}` : "due";
  }

  function beginning(message: PlannedMessage): string {
    const payload = bytesOf(message, "payload");
    return shown(payload) + (message.size > payload.length ? "…" : "");
  }

  const COLUMNS: Column<PlannedMessage>[] = [
    { title: "Publish time", width: 190, value: ({ at_ms }) => at_ms, text: ({ at_ms }) => moment(at_ms), note: ({ at_ms }) => until(at_ms) },
    { title: "Payload", cell: payload },
    { title: "Size", kind: "number", width: 90, value: (message) => message.size, text: (message) => size(message.size) },
    { title: "ID", kind: "name", value: ({ id }) => id },
    { title: "Actions", width: 100, cell: actions, isTitleHidden: true },
  ];
</script>

{#snippet payload(message: PlannedMessage)}
  <span class="lines">
    {#if message.size && !message.payload}
      <span class="small dim">You do not have permission to read this topic.</span>
    {:else}
      <span class="name">{beginning(message)}</span>
    {/if}
  </span>
{/snippet}
{#snippet actions(message: PlannedMessage)}
  <button type="button" class="small danger" onclick={() => cancel(message)}>
    Cancel…<span class="visually-hidden"> {message.id}</span>
  </button>
{/snippet}

{#if messages.length || isPaged || answer.error}
  <Card title="Delayed messages">
    {#snippet aside()}
      {#if isPaged}
        {PAGE} per page, sorted by ID
        <button
          type="button"
          class="small"
          disabled={pages.length === 1}
          onclick={() => turn(pages.slice(0, -1))}>Previous</button
        >
        <button type="button" class="small" disabled={!next} onclick={() => turn([...pages, next])}>Next</button>
      {:else if messages.length}
        {plural(messages.length, "message")}
      {/if}
    {/snippet}
    <div data-fact="planned">
      <List
        of={answer}
        items={messages}
        columns={COLUMNS}
        keyOf={({ id }) => id}
        label="Delayed messages"
        noun="message"
        none="There are no messages on this page."
        isPartial={isPaged}
        step={10}
      />
    </div>
  </Card>
{/if}
