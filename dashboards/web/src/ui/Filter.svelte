<!-- The filter of a page, kept in the URL; the key `/` focuses it. -->
<script lang="ts">
  import { place } from "../state/place.svelte";

  let { label, name = "filter" }: { label: string; name?: string } = $props();
</script>

<input
  type="search"
  data-filter
  aria-label={label}
  placeholder="Filter  /"
  autocomplete="off"
  spellcheck="false"
  value={place.filters.get(name) ?? ""}
  oninput={(event) => place.filter(name, event.currentTarget.value)}
/>

<style>
  input {
    width: 200px;
  }
</style>
