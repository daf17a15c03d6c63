<!-- All locks, semaphores or elections that are held, the longest queue first. -->
<script lang="ts" generics="Info, H extends Holder">
  import type { ComponentProps } from "svelte";

  import type { Holder, Kind } from "../lib/grants";
  import { panelOf } from "../state/panels";
  import { read } from "../state/resource.svelte";
  import Cards from "./Cards.svelte";
  import Grant from "./Grant.svelte";

  type Props = Omit<ComponentProps<typeof Grant<Info, H>>, "grant" | "hasHistory"> & { kind: Kind<Info, H> };

  let { kind, details, loss }: Props = $props();

  // svelte-ignore state_referenced_locally -- another kind is another page
  const answer = read(`${kind.domain}.list`);
  const held = $derived(
    ((answer.value as Record<string, Info[]> | undefined)?.[kind.domain] ?? [])
      .map(kind.grantOf)
      .filter((grant) => grant.holder || grant.shared)
      .toSorted((a, b) => b.waiting - a.waiting || (a.name < b.name ? -1 : 1)),
  );
  const waiting = $derived(held.reduce((sum, grant) => sum + grant.waiting, 0));
</script>

<Cards
  {...kind}
  title={panelOf(kind.domain)!.title}
  of={answer}
  items={held}
  wordsOf={({ name, holder }) => [name, holder?.owner ?? ""]}
  about={kind.about(held.length, waiting)}
>
  {#snippet card(grant)}<Grant {kind} {grant} {details} {loss} />{/snippet}
</Cards>
