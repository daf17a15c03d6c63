<!-- The newest messages that a topic had at a past revision, as far as they are still kept. -->
<script lang="ts">
  import { read } from "../../state/resource.svelte";
  import Empty from "../../ui/Empty.svelte";
  import Loaded from "../../ui/Loaded.svelte";
  import Message from "./Message.svelte";

  let { name, last }: { name: string; last: number } = $props();

  const SHOWN = 50;
  const answer = read("topics.read", () => ({
    topic: name,
    first: Math.max(1, last - SHOWN + 1),
    limit: SHOWN,
  }));
  const messages = $derived(
    (answer.value?.messages ?? []).filter(({ sequence }) => sequence <= last).toReversed(),
  );
</script>

<Loaded of={answer}>
  {#if messages.length}
    <ol class="divided" aria-label="Messages, newest first">
      {#each messages as message (message.sequence)}<Message {message} />{/each}
    </ol>
  {:else}
    <Empty>Messages from that time are no longer retained.</Empty>
  {/if}
</Loaded>
