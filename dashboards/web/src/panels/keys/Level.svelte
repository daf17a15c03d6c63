<!-- One level of the tree; a folder that is opened is a level of its own. -->
<script lang="ts">
  import { compareBytes, encoded, fromBase64, rangeBelow, type Bytes } from "../../lib/bytes";
  import { partsOf } from "../../lib/keynames";
  import { href, place } from "../../state/place.svelte";
  import { resource } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import Loaded from "../../ui/Loaded.svelte";
  import Level from "./Level.svelte";
  import { level } from "./tree";

  let { prefix, chosen, label }: { prefix: Bytes; chosen: Bytes | null; label: string } = $props();

  const STEP = 60;
  let wanted = $state(STEP);
  let open = $state<Record<string, boolean>>({});

  /** A folder is open if the user opened it, or if it contains the selected key. */
  function isOpen(folder: Bytes): boolean {
    return open[folder] ?? containsChosen(folder);
  }

  function containsChosen(folder: Bytes): boolean {
    const within = chosen ? fromBase64(chosen) : null;
    return within !== null && fromBase64(folder).every((byte, at) => within[at] === byte);
  }

  const ranges = $derived(session.readableIn(rangeBelow(fromBase64(prefix))));
  const answer = resource({
    key: () => [ranges, wanted],
    ask: (revision) => level(prefix, wanted, revision),
    scopes: () => ranges,
  });
  /** The selected key, if it comes after the entries that are loaded. */
  const later = $derived.by(() => {
    const next = answer.value?.next;
    return chosen && next && containsChosen(prefix) && compareBytes(fromBase64(chosen), fromBase64(next)) >= 0 ? chosen : null;
  });
  const selected = resource({
    key: () => later,
    ask: async (revision) => (later ? (await level(prefix, 1, revision, later)).entries.slice(0, 1) : []),
    scopes: () => (later ? [encoded({ key: later })] : []),
  });
</script>

<Loaded of={answer}>
  {#snippet children({ entries, next })}
    {#if entries.length}
      <ul class="menu" aria-label={label}>
        {#each [...entries, ...(later && selected.value ? selected.value : [])] as entry, at (entry.key + String(entry.isFolder))}
          {#if at === entries.length}<li class="dim" aria-label="Keys that are not loaded">⋮</li>{/if}
          <li>
            {#if entry.isFolder}
              <button
                type="button"
                class="quiet folder"
                aria-expanded={isOpen(entry.key)}
                onclick={() => (open[entry.key] = !isOpen(entry.key))}
              >
                <span aria-hidden="true">{isOpen(entry.key) ? "▾" : "▸"}</span>
                <span class="name">{entry.name}</span>
              </button>
              {#if isOpen(entry.key)}
                <div class="inside"><Level prefix={entry.key} {chosen} label={entry.name} /></div>
              {/if}
            {:else}
              <a
                class="name"
                href={href("keys", partsOf(entry.key), place.filters)}
                aria-current={entry.key === chosen ? "true" : undefined}
                >{entry.name || "(empty name)"}</a
              >
            {/if}
          </li>
        {/each}
      </ul>
      {#if next}
        <button type="button" class="small" onclick={() => (wanted += 2 * STEP)}>Load more keys</button>
      {/if}
    {:else if ranges.length}
      <p class="dim">There are no {session.readable ? "readable " : ""}keys here{place.isPast ? " at this revision" : ""}.</p>
    {:else}
      <p class="dim">You do not have permission to read any keys here.</p>
    {/if}
  {/snippet}
</Loaded>

<style>
  .folder {
    width: 100%;
    min-height: 28px;
    padding: 0 4px;
    font-weight: 400;
    text-align: left;
  }

  .inside {
    padding-left: 14px;
  }

  li a {
    padding: 4px 8px 4px 22px;
  }
</style>
