<!-- A page's header: title, one-line summary and actions. -->
<script lang="ts">
  import { onMount, type Snippet } from "svelte";

  interface Props {
    title: string;
    isName?: boolean;
    summary?: Snippet | undefined;
    actions?: Snippet;
  }

  let { title, isName = false, summary, actions }: Props = $props();
  let heading: HTMLElement;

  // The row that led to an item is gone, and the keyboard focus with it.
  onMount(() => {
    if (!isName) return;
    scrollTo(0, 0);
    if (document.activeElement === document.body) heading.focus({ preventScroll: true });
  });
</script>

<header class="row between">
  <div class="words">
    <h1 class:mono={isName} tabindex="-1" bind:this={heading}>{title}</h1>
    {#if summary}<p class="dim">{@render summary()}</p>{/if}
  </div>
  {#if actions}<div class="actions row">{@render actions()}</div>{/if}
</header>

<style>
  header {
    align-items: flex-start;
    gap: 8px 16px;
  }

  .words {
    min-width: 0;
  }

  h1.mono {
    font-size: 18px;
  }

  h1:focus {
    outline: none;
  }

  p {
    margin-top: 2px;
    overflow-wrap: anywhere;
  }

  @media (max-width: 640px) {
    .actions {
      flex: 1 1 100%;
    }

    .actions > :global(input) {
      flex: 1 1 120px;
      min-width: 0;
    }
  }
</style>
