<!-- All locks, semaphores or elections that are held, the longest queue first. -->
<script lang="ts" generics="Info extends { name: string }, H extends Holder">
  import { holdersOf, type Holder, type Kind } from "../lib/grants";
  import { holderName } from "../lib/holders";
  import { hideReleasedLocks } from "../state/resolved";
  import { read } from "../state/resource.svelte";
  import Listing from "./Listing.svelte";
  import type { Column } from "./table";

  let { kind, columns }: { kind: Kind<Info, H>; columns: Column<Info>[] } = $props();

  // svelte-ignore state_referenced_locally -- another kind is another page
  const answer = read(`${kind.domain}.list`);
  const held = $derived(
    ((answer.value as Record<string, Info[]> | undefined)?.[kind.domain] ?? [])
      .map((info) => ({ info, ...kind.grantOf(info) }))
      .filter((grant) => grant.holder || grant.shared)
      .toSorted((a, b) => b.waiting - a.waiting || (a.name < b.name ? -1 : 1)),
  );
  const waiting = $derived(held.reduce((sum, grant) => sum + grant.waiting, 0));
  hideReleasedLocks((name) =>
    kind.domain === "locks" && answer.value ? holdersOf(held.find((grant) => grant.name === name)) : undefined,
  );

  function wordsOf(info: Info): string[] {
    return holdersOf(kind.grantOf(info)).flatMap((party) => [holderName(party), party.owner]);
  }
</script>

<Listing
  {...kind}
  of={answer}
  items={held.map(({ info }) => info)}
  {columns}
  {wordsOf}
  about={kind.about(held.length, waiting)}
/>
