<!-- A page with a card for each item of a domain that matches the filter. -->
<script lang="ts" generics="A, T extends { name: string }">
  import type { Snippet } from "svelte";

  import { plural } from "../lib/format";
  import { href, place } from "../state/place.svelte";
  import type { Resource } from "../state/resource.svelte";
  import Card from "./Card.svelte";
  import Empty from "./Empty.svelte";
  import Filter from "./Filter.svelte";
  import Head from "./Head.svelte";
  import Loaded from "./Loaded.svelte";

  interface Props {
    title: string;
    of: Resource<A>;
    /** All items, in display order. */
    items: T[];
    /** The noun for one item. */
    noun: string;
    /** A one-line summary of all items. */
    about: string;
    /** Names the fields that the filter matches, for its label. */
    filter?: string;
    wordsOf?: (item: T) => string[];
    /** The text for an empty list, and the command that creates an item. */
    none: string;
    noneFits?: string;
    command?: string;
    /** Whether the items belong to the whole cluster, and not to the selected namespace. */
    isOfCluster?: boolean;
    card: Snippet<[T]>;
  }

  let {
    title,
    of,
    items,
    noun,
    about,
    filter = "name",
    wordsOf = ({ name }) => [name],
    none,
    noneFits = `No ${noun}`,
    command = "",
    isOfCluster = false,
    card,
  }: Props = $props();

  const PAGE = 30;
  let limit = $state(PAGE);
  const shown = $derived(
    place.name
      ? items.filter(({ name }) => name === place.name)
      : items.filter((item) => wordsOf(item).some((word) => word.includes(place.wanted))),
  );
</script>

{#if place.name}<p><a href={href(place.panel)}>← All {title.toLowerCase()}</a></p>{/if}
<Head {title}>
  {#snippet summary()}{#if of.value}{about}{/if}{/snippet}
  {#snippet actions()}<Filter label="Filter {title.toLowerCase()} by {filter}" />{/snippet}
</Head>

<Loaded {of}>
  {#snippet children()}
    {#each shown.slice(0, limit) as item (item.name)}
      {@render card(item)}
    {:else}
      <Card>
        {#if place.name}
          <Empty>There is no {noun} “{place.name}”{place.isPast ? " at this revision" : " now"}.</Empty>
        {:else if place.wanted}
          <Empty>{noneFits} fits “{place.wanted}”.</Empty>
        {:else}
          <Empty {command}>{none}{isOfCluster ? "" : " in this namespace"}.</Empty>
        {/if}
      </Card>
    {/each}
    {#if shown.length > limit}
      <button type="button" onclick={() => (limit += PAGE)}>
        and {plural(shown.length - limit, `more ${noun}`)}
      </button>
    {/if}
  {/snippet}
</Loaded>
