<!-- The page of a domain: a table of its items, or the details of the item that the URL names. -->
<script lang="ts" generics="A, T extends { name: string }">
  import type { Snippet } from "svelte";

  import { loadedUpTo } from "../state/listing.svelte";
  import { panelOf } from "../state/panels";
  import { href, place } from "../state/place.svelte";
  import type { Resource } from "../state/resource.svelte";
  import { markUsedWhen } from "../state/usage.svelte";
  import Card from "./Card.svelte";
  import Detail from "./Detail.svelte";
  import Empty from "./Empty.svelte";
  import Filter from "./Filter.svelte";
  import FirstPage from "./FirstPage.svelte";
  import Head from "./Head.svelte";
  import List from "./List.svelte";
  import Loaded from "./Loaded.svelte";
  import { matching } from "./matching";
  import { badgesOf, problemsOf } from "./problems";
  import type { Column } from "./table";

  interface Props {
    domain: string;
    of: Resource<A>;
    /** All items, in the default order. */
    items: T[];
    /** The columns after the name. */
    columns: Column<T>[];
    /** The noun for one item. */
    noun: string;
    /** A one-line summary of all items. */
    about: string;
    /** Texts that the filter matches in addition to those in the table. */
    wordsOf?: (item: T) => string[];
    /** The text for an empty list, and the command that creates an item. */
    none: string;
    command?: string;
    /** Whether the items belong to the whole cluster, and not to the selected namespace. */
    isOfCluster?: boolean;
    /** Buttons beside the filter. */
    buttons?: Snippet;
    /** The detail page; omitted if the caller handles a URL with a name. */
    detail?: Snippet<[T]>;
  }

  let {
    domain,
    of,
    items,
    columns,
    noun,
    about,
    wordsOf = () => [],
    none,
    command = "",
    isOfCluster = false,
    buttons,
    detail,
  }: Props = $props();

  const NAME: Column<T> = { title: "Name", kind: "name", value: ({ name }) => name };
  const title = $derived(panelOf(domain)!.title);
  const selected = $derived(place.name ? items.find(({ name }) => name === place.name) : undefined);
  markUsedWhen(() => items.length > 0);
</script>

{#if selected}
  {#key selected.name}{@render detail?.(selected)}{/key}
  {#if of.error}<Loaded {of}>{#snippet children()}{/snippet}</Loaded>{/if}
{:else if place.name}
  <Detail {domain} name={place.name}>
    <Card>
      <Loaded {of}>
        <Empty>The {noun} “{place.name}” {place.isPast ? "did not exist at this revision" : "does not exist"}.</Empty>
      </Loaded>
    </Card>
  </Detail>
{:else}
  <Head {title}>
    {#snippet summary()}
      {#if loadedUpTo(of)}<FirstPage />{:else if of.value}{about}{/if}
    {/snippet}
    {#snippet actions()}<Filter label="Filter {title.toLowerCase()}" />{@render buttons?.()}{/snippet}
  </Head>
  <Card>
    <List
      {of}
      total={items.length}
      items={matching(items, [NAME, ...columns], (item) => [...badgesOf(domain, item.name), ...wordsOf(item)])}
      columns={[NAME, ...columns]}
      keyOf={({ name }) => name}
      href={({ name }) => href(domain, [name])}
      problems={({ name }) => problemsOf(domain, name)}
      label={title}
      {noun}
      none="{none}{isOfCluster ? '' : ` ${place.inNamespace}`}."
      {command}
    />
  </Card>
{/if}
