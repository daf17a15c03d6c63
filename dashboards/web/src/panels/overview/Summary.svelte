<!-- A card with the first few items of a page, each linked to its own page. -->
<script lang="ts" generics="T">
  import type { Snippet } from "svelte";

  import { count } from "../../lib/format";
  import { health, toneOf } from "../../state/health.svelte";
  import { loadedUpTo } from "../../state/listing.svelte";
  import { href, place } from "../../state/place.svelte";
  import type { Resource } from "../../state/resource.svelte";
  import { mayBeIncomplete } from "../../state/vanished.svelte";
  import Card from "../../ui/Card.svelte";
  import Loaded from "../../ui/Loaded.svelte";

  interface Props {
    title: string;
    panel: string;
    of: Resource<unknown>;
    /** The loaded items, the most relevant first. Vanished items and those with a finding are moved to the front. */
    items: T[];
    nameOf: (item: T) => string;
    /** The words after the number of items. */
    total: string;
    /** The number before those words, if it does not include all items. */
    counted?: number;
    /** Whether to sort the shown items by name, because their relevance changes all the time. */
    isByName?: boolean;
    empty: string;
    /** The state of an item, which follows its name. */
    badge?: Snippet<[T]>;
    detail: Snippet<[T]>;
  }

  let { title, panel, of, items, nameOf, total, counted, isByName = false, empty, badge, detail }: Props = $props();

  const SHOWN = 6;
  const isPartial = $derived(Boolean(loadedUpTo(of)));
  const troubled = $derived(new Set(health.on(panel).map(({ name }) => name)));
  const vanished = $derived(new Set(place.isPast ? [] : health.vanished(panel).map(({ name }) => name)));
  const shown = $derived.by(() => {
    const byUrgency = (a: T, b: T) => urgencyOf(b) - urgencyOf(a);
    const first = (troubled.size || vanished.size ? items.toSorted(byUrgency) : items).slice(0, SHOWN);
    return isByName ? first.sort((a, b) => byUrgency(a, b) || (nameOf(a) < nameOf(b) ? -1 : 1)) : first;
  });

  function urgencyOf(item: T): number {
    return vanished.has(nameOf(item)) ? 2 : Number(troubled.has(nameOf(item)));
  }
</script>

<Card {title}>
  {#snippet aside()}
    {#if of.value}
      <a href={href(panel)}>
        {isPartial || mayBeIncomplete(panel) ? "At least " : ""}<span data-fact={panel}>{count(counted ?? items.length)}</span> {total}
      </a>
    {/if}
  {/snippet}
  <Loaded {of}>
    {#if items.length}
      <ul class="divided">
        {#each shown as item (nameOf(item))}
          {@const name = nameOf(item)}
          {@const findings = health.about(panel, name)}
          {@const tone = vanished.has(name) ? "bad" : toneOf(findings)}
          <li>
            <span class="row">
              <span class="cut">
                {#if urgencyOf(item)}
                  <span class={tone} role="img" aria-label="Has an issue">{tone === "bad" ? "✕" : "▲"}</span>
                {/if}
                <a class="name" href={href(panel, [name])}>{name}</a>
              </span>
              {@render badge?.(item)}
            </span>
            <div class="detail">{@render detail(item)}</div>
          </li>
        {/each}
      </ul>
      {#if items.length > SHOWN}
        <a class="small" href={href(panel)}>{isPartial ? "At least " : ""}{count(items.length - SHOWN)} more</a>
      {/if}
    {:else}
      <p class="dim">{empty}.</p>
    {/if}
  </Loaded>
</Card>

<style>
  li {
    display: grid;
    grid-template-columns: minmax(42%, 1fr) minmax(0, auto);
    gap: 12px;
    padding: 5px 0;
  }

  .row {
    gap: 2px 8px;
    align-self: start;
  }

  li a {
    text-decoration: none;
  }

  li a:hover {
    text-decoration: underline;
  }

  .detail {
    position: relative;
    justify-content: flex-end;
    font-size: 13px;
    text-align: right;
  }
</style>
