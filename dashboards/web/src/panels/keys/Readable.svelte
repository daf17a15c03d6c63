<!-- The readable key ranges of a user who may not read all keys. -->
<script lang="ts">
  import type { KeyPermission } from "coordinator-sdk/protocol";

  import { rangeOf } from "../../lib/rights";

  let { rights }: { rights: KeyPermission[] } = $props();

  /** Several roles may grant the same range. */
  const ranges = $derived([...new Set(rights.map(rangeOf))].sort());
</script>

{#if ranges.length}
  <p class="small dim">You can read these keys:</p>
  <ul class="small" aria-label="Readable keys">
    {#each ranges as range (range)}<li class="name">{range}</li>{/each}
  </ul>
{/if}

<style>
  ul {
    margin-bottom: 10px;
  }
</style>
