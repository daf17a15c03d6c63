<!-- A collapsed section whose content is rendered only when it is opened. -->
<script lang="ts">
  import type { Snippet } from "svelte";

  let { title, children }: { title: string; children: Snippet } = $props();

  let isOpen = $state(false);
</script>

<details bind:open={isOpen}>
  <summary class="small dim">{title}</summary>
  {#if isOpen}<div>{@render children()}</div>{/if}
</details>

<style>
  details {
    margin-top: 10px;
  }

  div {
    margin-top: 8px;
  }

  summary {
    width: fit-content;
    cursor: pointer;
  }
</style>
