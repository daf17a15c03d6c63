<script lang="ts">
  import type { TopicMessage } from "coordinator-sdk/protocol";

  import { bytesOf, shown } from "../../lib/bytes";
  import { count, size } from "../../lib/format";
  import { clock } from "../../state/times.svelte";

  let { message }: { message: TopicMessage } = $props();

  const SHOWN_BYTES = 900;
  const payload = $derived(bytesOf(message, "payload"));
  const length = $derived(payload.length);
  const text = $derived(shown(whole(payload.subarray(0, SHOWN_BYTES))));

  /** Drop an incomplete UTF-8 character at the end. */
  function whole(bytes: Uint8Array): Uint8Array {
    let end = bytes.length;
    while (end > bytes.length - 4 && end > 0 && (bytes[end - 1]! & 0xc0) === 0x80) end--;
    const lead = bytes[end - 1] ?? 0;
    const wanted = lead >= 0xf0 ? 4 : lead >= 0xe0 ? 3 : lead >= 0xc0 ? 2 : 1;
    return end - 1 + wanted > bytes.length ? bytes.subarray(0, end - 1) : bytes;
  }
</script>

<li data-sequence={message.sequence}>
  <span class="mono dim">#{count(message.sequence)}</span>
  <time class="mono dim">{clock(message.timestamp_ms)}</time>
  <span>
    <span class="name">{text}{length > SHOWN_BYTES ? "…" : ""}</span>
    {#each Object.entries(message.headers) as [name, value] (name)}
      <span class="tag">{name}: {value}</span>{" "}
    {/each}
    {#if length > 400}<span class="small dim">{size(length)}</span>{/if}
  </span>
</li>

<style>
  li {
    display: grid;
    grid-template-columns: 80px max-content minmax(0, 1fr);
    gap: 8px;
    padding: 4px 0;
    font-size: 13px;
  }
</style>
