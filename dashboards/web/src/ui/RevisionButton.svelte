<!-- A button that shows the dashboard at a past revision. -->
<script lang="ts">
  import type { HTMLButtonAttributes } from "svelte/elements";

  import { place } from "../state/place.svelte";

  let { revision, children, ...attributes }: HTMLButtonAttributes & { revision: number } = $props();
</script>

<button type="button" class="quiet small link" title="View the dashboard at this revision" {...attributes} onclick={() => place.travel(revision)}>
  {#if children}{@render children()}{:else}{revision}{/if}
</button>
