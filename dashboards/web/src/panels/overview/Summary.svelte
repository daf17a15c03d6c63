<!-- A card with the first few items of a page, each linked to its own page. -->
<script lang="ts" generics="T">
  import type { Snippet } from "svelte";

  import { count } from "../../lib/format";
  import { health, toneOf } from "../../state/health.svelte";
  import { href } from "../../state/place.svelte";
  import type { Resource } from "../../state/resource.svelte";
  import Card from "../../ui/Card.svelte";
  import Loaded from "../../ui/Loaded.svelte";

  interface Props {
    title: string;
    panel: string;
    of: Resource<unknown>;
    /** All items, the most relevant first. Items with a finding are moved to the front. */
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
  const troubled = $derived(new Set(health.on(panel).map(({ name }) => name)));
  const first = $derived(
    items.toSorted((a, b) => Number(troubled.has(nameOf(b))) - Number(troubled.has(nameOf(a)))).slice(0, SHOWN),
  );
  const shown = $derived(isByName ? first.toSorted((a, b) => (nameOf(a) < nameOf(b) ? -1 : 1)) : first);
</script>

<Card {title}>
  {#snippet aside()}
    {#if of.value}<a href={href(panel)}><span data-fact={panel}>{count(counted ?? items.length)}</span> {total}</a>{/if}
  {/snippet}
  <Loaded {of}>
    {#if items.length}
      <ul class="divided">
        {#each shown as item (nameOf(item))}
          {@const name = nameOf(item)}
          {@const findings = health.about(panel, name)}
          <li>
            <span class="row">
              <span class="cut">
                {#if findings.length}<span class={toneOf(findings)} role="img" aria-label="Has an issue">▲</span>{/if}
                <a class="name" href={href(panel, [name])}>{name}</a>
              </span>
              {@render badge?.(item)}
            </span>
            <span class="detail">{@render detail(item)}</span>
          </li>
        {/each}
      </ul>
      {#if items.length > SHOWN}<a class="small" href={href(panel)}>{count(items.length - SHOWN)} more</a>{/if}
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
    font-size: 13px;
    text-align: right;
    overflow-wrap: anywhere;
  }
</style>
