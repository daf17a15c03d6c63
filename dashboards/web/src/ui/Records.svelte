<!-- The default page of a domain: the result of its `list` operation. -->
<script lang="ts">
  import type { Harmless } from "../lib/destructive";
  import { plural } from "../lib/format";
  import { panelOf } from "../state/panels";
  import { read } from "../state/resource.svelte";
  import Card from "./Card.svelte";
  import Changes from "./Changes.svelte";
  import Detail from "./Detail.svelte";
  import Fields from "./Fields.svelte";
  import Listing from "./Listing.svelte";
  import type { Column } from "./table";

  type Item = { name: string } & Record<string, unknown>;

  let { name: domain }: { name: string } = $props();

  // svelte-ignore state_referenced_locally -- another domain is another component
  const answer = read(`${domain}.list` as Harmless);
  const nouns = $derived(panelOf(domain)!.title.toLowerCase());
  const noun = $derived(nouns.replace(/s$/, ""));
  const items = $derived<Item[]>(Object.values(answer.value ?? {}).find(Array.isArray) ?? []);
  /** A column for each field that is a text or a number, except for times. */
  const columns = $derived(
    Object.entries(items[0] ?? {})
      .filter(([field, value]) => !/^name(space)?$|_ms$/.test(field) && /string|number/.test(typeof value))
      .map(
        ([field, value]): Column<Item> => ({
          title: field[0]!.toUpperCase() + field.slice(1).replaceAll("_", " "),
          kind: typeof value === "number" ? "number" : "name",
          value: (item) => item[field] as string | number,
          isOptional: true,
        }),
      ),
  );
</script>

<Listing {domain} of={answer} {items} {columns} {noun} about="{plural(items.length, noun)}." none="There are no {nouns}">
  {#snippet detail({ name, ...fields })}
    <Detail {domain} {name}>
      <Card><Fields of={{ ...fields, namespace: "" }} /></Card>
      <Card title="Change history"><Changes {domain} {name} follows={fields} /></Card>
    </Detail>
  {/snippet}
</Listing>
