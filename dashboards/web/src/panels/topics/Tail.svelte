<script lang="ts">
  import type { TopicMessage } from "coordinator-sdk/protocol";
  import { untrack } from "svelte";

  import { count, shellWord } from "../../lib/format";
  import { cluster } from "../../state/cluster.svelte";
  import { place } from "../../state/place.svelte";
  import { session } from "../../state/session.svelte";
  import Card from "../../ui/Card.svelte";
  import Empty from "../../ui/Empty.svelte";
  import Message from "./Message.svelte";
  import { TopicTail } from "./topic-tail.svelte";

  /** `onshow` is called with the newest message whenever more are shown. */
  let { name, onshow }: { name: string; onshow: (newest: TopicMessage) => void } = $props();

  // svelte-ignore state_referenced_locally -- another topic is another component
  const tail = new TopicTail(place.namespace, name);
  let newest = 0;

  $effect(() => {
    void [cluster.epoch, session.rightsChanges, tail.limit];
    if (!cluster.isLive) return;
    let isOver = false;
    let stop: () => void = () => undefined;
    // Where to begin, and later how far the tail is behind, is only known from the topic itself.
    void untrack(look).then(() => {
      if (!isOver) stop = untrack(() => tail.follow(() => newest));
    });
    const timer = setInterval(() => void look(), 1_000);
    return () => {
      isOver = true;
      clearInterval(timer);
      stop();
    };
  });

  $effect(() => {
    const [message] = tail.messages;
    if (message) onshow(message);
  });

  async function look(): Promise<void> {
    try {
      const topic = await cluster.client.call("topics.get", { namespace: place.namespace, topic: name });
      newest = topic.last_sequence;
    } catch {
      // There is no such topic yet, or no answer: the stream reports the error.
    }
  }
</script>

<Card title="Live tail">
  {#snippet aside()}
    {#if tail.dropped}<span class="warn" data-fact="dropped">{count(tail.dropped)} not shown</span>{/if}
    <label class="row">
      Show last
      <select bind:value={tail.limit} onchange={() => tail.restart()} aria-label="Number of messages to show">
        {#each [50, 100, 500] as number (number)}<option value={number}>{number}</option>{/each}
      </select>
    </label>
    <button
      type="button"
      class="small"
      aria-pressed={tail.isPaused}
      onclick={() => (tail.isPaused = !tail.isPaused)}>{tail.isPaused ? "Resume" : "Pause"}</button
    >
    <button type="button" class="small" onclick={() => tail.clear()}>Clear</button>
  {/snippet}
  {#if tail.error}<p class="bad" role="alert">{tail.error}</p>{/if}
  {#if tail.messages.length}
    <!-- svelte-ignore a11y_no_noninteractive_tabindex -- scrollable areas must be focusable -->
    <ol class="divided" tabindex="0" aria-label="Messages, newest first" data-fact="tail">
      {#each tail.messages as message (message.sequence)}<Message {message} />{/each}
    </ol>
  {:else}
    <Empty command="coordctl topic publish {shellWord(name)} hello" lead="This command sends a real message to the topic’s subscribers and consumers:">
      There are no messages to show.
    </Empty>
  {/if}
</Card>

<style>
  ol {
    max-height: 420px;
    overflow-y: auto;
  }

  select {
    min-height: 26px;
    padding: 2px 4px;
  }
</style>
