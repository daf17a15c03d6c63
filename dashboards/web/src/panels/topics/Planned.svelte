<!-- The messages that are still to be published, which can be cancelled here; hidden if there are none. -->
<script lang="ts">
  import type { PlannedMessage } from "coordinator-sdk/protocol";
  import { MediaQuery } from "svelte/reactivity";

  import { bytesOf, shown } from "../../lib/bytes";
  import { records } from "../../lib/systemkey";
  import { moment, plural, size, span } from "../../lib/format";
  import { cluster } from "../../state/cluster.svelte";
  import { place } from "../../state/place.svelte";
  import { resource } from "../../state/resource.svelte";
  import { ticking } from "../../state/ticking.svelte";
  import Card from "../../ui/Card.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import List from "../../ui/List.svelte";

  let { topic }: { topic: string } = $props();

  /** Messages on one page. */
  const PAGE = 500;
  const isNarrow = new MediaQuery("max-width: 640px");

  /** The page tokens visited so far; the last one is shown. */
  let pages = $state([""]);
  let hasTurned = $state(false);
  let cancelled = $state<PlannedMessage | null>(null);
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

  function until(ms: number): string {
    return ms > ticking.now ? `in ${span(ms - ticking.now)}` : "due";
  }

  function beginning(message: PlannedMessage): string {
    const payload = bytesOf(message, "payload");
    return shown(payload) + (message.size > payload.length ? "…" : "");
  }
</script>

{#if messages.length || isPaged || answer.error}
  <Card title="Still to come">
    {#snippet aside()}
      {#if isPaged}
        {PAGE} at a time, by id
        <button
          type="button"
          class="small"
          disabled={pages.length === 1}
          onclick={() => turn(pages.slice(0, -1))}>Previous</button
        >
        <button type="button" class="small" disabled={!next} onclick={() => turn([...pages, next])}>Next</button>
      {:else if messages.length}
        {plural(messages.length, "message")}{messages.length > 1 ? ", the next one first" : ""}
      {/if}
    {/snippet}
    <div data-fact="planned">
      <List
        of={answer}
        total={messages.length}
        items={messages}
        keyOf={({ id }) => id}
        label="Messages that are still to be published"
        noun="message"
        none="Nothing is left on this page."
        rowHeight={isNarrow.current ? 72 : 40}
        maxHeight={360}
        columns="minmax(0, 1fr) auto"
      >
        {#snippet row(message)}
          <span class="message">
            <time class="cut" datetime={new Date(message.at_ms).toISOString()}>
              {moment(message.at_ms)} <span class="small dim wide">{until(message.at_ms)}</span>
            </time>
            {#if message.size && !message.payload}
              <span class="small dim cut">You may not read this topic.</span>
            {:else}
              <span class="name cut">{beginning(message)}</span>
            {/if}
            <span class="small dim cut">{size(message.size)} · <span class="mono">{message.id}</span></span>
          </span>
          <button type="button" class="small danger" onclick={() => (cancelled = message)}>
            Take back…<span class="visually-hidden"> {message.id}</span>
          </button>
        {/snippet}
      </List>
    </div>
  </Card>
{/if}
{#if cancelled}
  {@const { id, at_ms } = cancelled}
  <Confirm
    title="Take back message {id}?"
    verb="Take back"
    name={id}
    act={async () => {
      await cluster.client.call("topics.cancel", { namespace: place.namespace, topic, id });
      answer.reload();
    }}
    close={() => (cancelled = null)}
  >
    <p>It was to be published at {moment(at_ms)}. Nobody will get it, and its payload is gone.</p>
  </Confirm>
{/if}

<style>
  .message {
    display: grid;
    grid-template-columns: 250px minmax(0, 1fr) minmax(0, 200px);
    gap: 0 12px;
    align-items: center;
    font-size: 13px;
  }

  @media (max-width: 1100px) {
    .message {
      grid-template-columns: 250px minmax(0, 1fr) minmax(0, 110px);
    }
  }

  @media (max-width: 640px) {
    .message {
      grid-template-columns: minmax(0, 1fr);
    }
  }
</style>
