<!-- The default page of a domain: the result of its `list` operation. -->
<script lang="ts">
  import type { Operation } from "coordinator-sdk/connection";

  import { plural } from "../lib/format";
  import { panelOf } from "../state/panels";
  import { read } from "../state/resource.svelte";
  import Cards from "./Cards.svelte";
  import Fields from "./Fields.svelte";
  import NamedCard from "./NamedCard.svelte";

  let { name: domain }: { name: string } = $props();

  // svelte-ignore state_referenced_locally -- another domain is another component
  const answer = read(`${domain}.list` as Operation);
  const title = $derived(panelOf(domain)!.title);
  const noun = $derived(title.toLowerCase().replace(/s$/, ""));
  const items = $derived<{ name: string }[]>(Object.values(answer.value ?? {}).find(Array.isArray) ?? []);
</script>

<Cards {title} of={answer} {items} {noun} about="{plural(items.length, noun)}." none="There is no {noun}">
  {#snippet card({ name, ...fields })}
    <NamedCard {domain} {name}><Fields of={{ ...fields, namespace: "" }} /></NamedCard>
  {/snippet}
</Cards>
