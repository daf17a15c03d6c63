<!-- The readable key ranges of a user who may not read all keys. -->
<script lang="ts">
  import { fromBase64, prefixEnd, shown, textOf, toBase64 } from "../../lib/bytes";
  import { partsOf } from "../../lib/keynames";
  import type { KeyPermission } from "../../lib/protocol";
  import { href } from "../../state/place.svelte";

  let { rights }: { rights: KeyPermission[] } = $props();

  /** The prefix that a permission covers, if it covers a prefix that is valid text. */
  function prefixOf(right: KeyPermission): string | null {
    const begin = fromBase64(right.key);
    return toBase64(prefixEnd(begin)) === right.range_end ? textOf(begin) : null;
  }
</script>

{#if rights.length}
  <p class="small dim">You may see these keys:</p>
  <ul>
    {#each rights as right (right.key + (right.range_end ?? ""))}
      {@const name = shown(fromBase64(right.key))}
      {@const prefix = prefixOf(right)}
      <li>
        {#if prefix}
          <a class="name" href={href("keys", [], new URLSearchParams({ prefix }))}>{prefix}…</a>
        {:else}
          <a class="name" href={href("keys", partsOf(right.key))}>{name}</a>
          {#if right.range_end}and behind{/if}
        {/if}
      </li>
    {/each}
  </ul>
{:else}
  <p class="dim">You are not allowed to see any key.</p>
{/if}

<style>
  ul {
    margin: 6px 0 0;
  }

  li {
    padding: 3px 0;
  }
</style>
