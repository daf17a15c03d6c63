<script lang="ts">
  import type { TopicMessage } from "coordinator-sdk/protocol";

  import { abridged, bytesOf } from "../../lib/bytes";
  import { count, size } from "../../lib/format";
  import { dialog } from "../../state/dialog.svelte";
  import { href, place } from "../../state/place.svelte";
  import { clock } from "../../state/times.svelte";
  import WholeMessage from "../../ui/WholeMessage.svelte";

  let { message }: { message: TopicMessage } = $props();

  const SHOWN_BYTES = 900;
  const payload = $derived(bytesOf(message, "payload"));
  const length = $derived(payload.length);
  const address = $derived(href("topics", [message.topic], new URLSearchParams({ from: String(message.sequence) })));
</script>

<li data-sequence={message.sequence}>
  {#if place.isPast}
    <span class="mono dim">#{count(message.sequence)}</span>
  {:else}
    <a class="mono dim" href={address} title="Link to this message" onclick={() => scrollTo(0, 0)}>#{count(message.sequence)}</a>
  {/if}
  <time class="mono dim">{clock(message.timestamp_ms)}</time>
  <span class="content">
    <span class="name verbatim">{abridged(payload, SHOWN_BYTES)}</span>
    {#each Object.entries(message.headers) as [name, value] (name)}
      <span class="tag">{name}: {value}</span>{" "}
    {/each}
    <button type="button" class="small quiet accent" onclick={() => dialog.open(WholeMessage, { message })}>
      {length > SHOWN_BYTES ? `View all ${size(length)}` : "View"}<span class="visually-hidden"> #{count(message.sequence)}</span>
    </button>
  </span>
</li>

<style>
  li {
    display: grid;
    grid-template-columns: minmax(80px, max-content) max-content minmax(0, 1fr);
    gap: 8px;
    padding: 4px 0;
    font-size: 13px;
  }

  /* One message of many lines must not fill the list. */
  .verbatim {
    display: inline-block;
    max-width: 100%;
    max-height: 12lh;
    overflow-y: auto;
    vertical-align: top;
  }

  @media (max-width: 640px) {
    li {
      grid-template-columns: max-content minmax(0, 1fr);
      row-gap: 0;
    }

    .content {
      grid-column: 1 / -1;
    }
  }
</style>
