<script lang="ts">
  import type { Snippet } from "svelte";

  import Contained from "./Contained.svelte";

  interface Props {
    title?: string;
    /** Beside the title. */
    aside?: Snippet;
    children: Snippet;
  }

  let { title = "", aside, children }: Props = $props();
  const uid = $props.id();
</script>

<section class="card" aria-labelledby={title ? `${uid}-title` : undefined}>
  {#if title}
    <header class="row between">
      <h2 id="{uid}-title">{title}</h2>
      {#if aside}<div class="row small dim">{@render aside()}</div>{/if}
    </header>
  {/if}
  <Contained>{@render children()}</Contained>
</section>

<style>
  .card {
    min-width: 0;
    padding: 16px;
    border: 1px solid var(--line);
    border-radius: 10px;
    background: var(--surface);
  }

  header {
    gap: 4px 12px;
    margin-bottom: 10px;
  }

  h2 {
    min-width: 0;
    color: var(--fg-2);
    overflow-wrap: anywhere;
  }
</style>
