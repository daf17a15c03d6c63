<!-- An empty state, with the command or line of code that creates an item. -->
<script lang="ts">
  import type { Snippet } from "svelte";

  interface Props {
    command?: string;
    /** The text before the command. */
    lead?: string;
    children: Snippet;
  }

  let { command = "", lead = "Create one with:", children }: Props = $props();
</script>

<div class="empty">
  <p>{@render children()} {#if command}{lead}{/if}</p>
  {#if command}<code>{command}</code>{/if}
</div>

<style>
  .empty {
    display: grid;
    gap: 8px;
    justify-items: start;
    padding: 8px 0;
    color: var(--fg-2);
  }

  code {
    max-width: 100%;
    padding: 6px 10px;
    border-radius: 6px;
    background: var(--sunken);
    color: var(--fg);
    overflow-wrap: anywhere;
  }
</style>
