<!-- Says that only the beginning of a long list is loaded, and offers the rest. -->
<script lang="ts">
  import { place } from "../state/place.svelte";
</script>

<span data-fact="first-page">Only the beginning of this long list is loaded. Filtering and sorting cover all of it.</span>
<button type="button" class="small" onclick={() => place.filter("rows", "all")}>Load all</button>
