<!-- The readable key ranges of a user who may not read all keys. -->
<script lang="ts">
  import type { KeyPermission } from "coordinator-sdk/protocol";

  import { base64Of, bytesOf, prefixEnd, shown, textOf, toBase64 } from "../../lib/bytes";
  import { partsOf } from "../../lib/keynames";
  import { href } from "../../state/place.svelte";

  let { rights }: { rights: KeyPermission[] } = $props();

  /** The prefix that a permission covers, if it covers a prefix that is valid text. */
  function prefixOf(right: KeyPermission): string | null {
    const begin = bytesOf(right, "key");
    return toBase64(prefixEnd(begin)) === base64Of(right, "range_end") ? textOf(begin) : null;
  }
</script>

{#if rights.length}
  <p class="small dim">You can read these keys:</p>
  <ul>
    {#each rights as right (`${base64Of(right, "key")} ${base64Of(right, "range_end")}`)}
      {@const name = shown(bytesOf(right, "key"))}
      {@const prefix = prefixOf(right)}
      <li>
        {#if prefix}
          <a class="name" href={href("keys", [], new URLSearchParams({ prefix }))}>{prefix}…</a>
        {:else}
          <a class="name" href={href("keys", partsOf(base64Of(right, "key")))}>{name}</a>
          {#if right.range_end}(start of a key range){/if}
        {/if}
      </li>
    {/each}
  </ul>
{:else}
  <p class="dim">You do not have permission to read any keys.</p>
{/if}

<style>
  ul {
    margin: 6px 0 0;
  }

  li {
    padding: 3px 0;
  }
</style>
