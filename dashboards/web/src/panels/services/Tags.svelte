<!-- The first few tags, on one line of a table. -->
<script lang="ts">
  let { tags }: { tags: string[] } = $props();

  const SHOWN = 6;
</script>

<span class="lines">
  <span title={tags.join(", ")}>
    {#each tags.slice(0, SHOWN) as tag, at (at)}<span class="tag">{tag}</span>{" "}{/each}
    {#if tags.length > SHOWN}<span class="dim">…</span>{/if}
  </span>
</span>
