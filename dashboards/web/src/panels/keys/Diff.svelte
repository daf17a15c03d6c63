<!-- What differs between two values of a key; both sides say which revision they are. -->
<script lang="ts">
  import type { KeyValue } from "coordinator-sdk/protocol";
  import { onDestroy } from "svelte";

  import { bytesOf, encoded, type Bytes } from "../../lib/bytes";
  import { rememberFocus } from "../../state/focus.svelte";
  import { read } from "../../state/resource.svelte";
  import Loaded from "../../ui/Loaded.svelte";
  import { diff } from "./diff";
  import { renderPair, type View } from "./views";

  interface Props {
    key: Bytes;
    from: number;
    to: KeyValue;
    view: View;
    close: () => void;
  }

  let { key, from, to, view, close }: Props = $props();

  const answer = read("kv.range", () => ({ ...encoded({ key }), revision: from }), { isLiveOnly: true });

  const isOlder = $derived(from < to.mod_revision);

  onDestroy(rememberFocus());
</script>

<Loaded of={answer}>
  {#snippet children({ kvs })}
    {@const { texts, note } = renderPair((isOlder ? [kvs[0], to] : [to, kvs[0]]).map((kv) => bytesOf(kv, "value")), view)}
    {@const lines = diff(texts[0]!, texts[1]!)}
    <p class="row between small">
      <span>
        <span class="bad">− revision {Math.min(from, to.mod_revision)}</span>
        &nbsp;<span class="ok">+ revision {Math.max(from, to.mod_revision)}</span>
      </span>
      <button type="button" class="small" onclick={close}>Close comparison</button>
    </p>
    {#if note}<p class="small warn" data-fact="diff-note">{note}</p>{/if}
    {#if lines}
      <!-- svelte-ignore a11y_no_noninteractive_tabindex -- scrollable areas must be focusable -->
      <div class="pre" data-fact="diff" role="group" aria-label="Difference" tabindex="0">
        {#each lines as line, at (at)}
          <div class={line.sign === "-" ? "old" : line.sign === "+" ? "new" : ""}><span
              class="visually-hidden">{line.sign === "-" ? "removed: " : line.sign === "+" ? "added: " : ""}</span
            ><span aria-hidden="true">{line.sign}</span> {line.text}</div>
        {/each}
      </div>
    {:else}
      <p>The two values are too long to compare line by line.</p>
    {/if}
  {/snippet}
</Loaded>

<style>
  .pre {
    margin-top: 6px;
  }

  .old {
    background: var(--bad-weak);
  }

  .new {
    background: var(--accent-weak);
  }
</style>
