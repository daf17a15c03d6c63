<!-- Shows a message in place of content that fails to render, so that the rest of the page keeps working. -->
<script lang="ts">
  import type { Snippet } from "svelte";

  let { children }: { children: Snippet } = $props();
</script>

<svelte:boundary onerror={(error) => console.error(error)}>
  {@render children()}
  {#snippet failed(error, reset)}
    <span class="row between" role="alert" data-fact="broken">
      <span class="bad">This part of the dashboard could not be displayed: {error instanceof Error ? error.message : error}</span>
      <button type="button" class="small" onclick={reset}>Retry</button>
    </span>
  {/snippet}
</svelte:boundary>
