<!-- A message or a dead letter in full, with its headers. -->
<script lang="ts">
  import type { DeadLetter, TopicMessage } from "coordinator-sdk/protocol";
  import { onDestroy } from "svelte";

  import { bytesOf, shown } from "../lib/bytes";
  import { count, size } from "../lib/format";
  import { modal } from "../lib/modal";
  import { rememberFocus } from "../state/focus.svelte";
  import Copy from "./Copy.svelte";

  let { message, close }: { message: TopicMessage | DeadLetter; close: () => void } = $props();
  const uid = $props.id();

  const payload = $derived(bytesOf(message, "payload"));
  const headers = $derived(Object.entries(message.headers).map(([name, value]) => `${name}: ${value}`));
  const parts = $derived({ Payload: shown(payload), Headers: headers.join("\n"), "Last error": "reason" in message ? message.reason : "" });
  const sources = $state<Record<string, HTMLElement>>({});

  onDestroy(rememberFocus());
</script>

<dialog {@attach modal} aria-labelledby="{uid}-title" onclose={close}>
  <div class="stack">
    <div class="row between">
      <h2 id="{uid}-title">{message.topic} #{count(message.sequence)} ({size(payload.length)})</h2>
      <button type="button" onclick={close}>Close</button>
    </div>
    {#each Object.entries(parts).filter(([, text]) => text) as [title, text] (title)}
      <div class="row between"><h3>{title}</h3><Copy source={sources[title]} what={title.toLowerCase()} /></div>
      <!-- svelte-ignore a11y_no_noninteractive_tabindex -- scrollable areas must be focusable -->
      <pre class="pre" tabindex="0" aria-label={title} bind:this={sources[title]}>{text}</pre>
    {/each}
  </div>
</dialog>

<style>
  dialog {
    width: min(800px, calc(100vw - 32px));
  }

  dialog::backdrop {
    background: rgb(0 0 0 / 45%);
  }

  pre {
    max-height: 45vh;
  }
</style>
