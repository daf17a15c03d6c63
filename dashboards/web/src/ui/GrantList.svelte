<!-- All locks, semaphores or elections that are held or were used recently. -->
<script lang="ts" generics="Info extends { name: string }, H extends Holder">
  import { untrack } from "svelte";

  import { count } from "../lib/format";
  import { holdersOf, withRecent, type Holder, type Kind } from "../lib/grants";
  import { holderName } from "../lib/holders";
  import { covers, readListing } from "../state/listing.svelte";
  import { hideReleasedLocks, hideResolvedElections } from "../state/resolved";
  import { ticking } from "../state/ticking.svelte";
  import { followVanished } from "../state/vanished.svelte";
  import Listing from "./Listing.svelte";
  import type { Column } from "./table";

  let { kind, columns, recent }: { kind: Kind<Info, H>; columns: Column<Info>[]; recent: Info[] } = $props();

  const LONG_HELD_MS = 60_000;

  // svelte-ignore state_referenced_locally -- another kind is another page
  const answer = readListing(`${kind.domain}.list`);
  const held = $derived(
    ((answer.value as Record<string, Info[]> | undefined)?.[kind.domain] ?? [])
      .map((info) => ({ info, ...kind.grantOf(info) }))
      .filter((grant) => grant.holder || grant.shared),
  );
  /** The locks that had waiters when the list was loaded. A live set would move rows. */
  let contended = $state.raw(new Set<string>());
  const hasLocks = $derived(kind.domain === "locks" && answer.value !== undefined);
  $effect.pre(() => {
    if (hasLocks) untrack(raiseContended);
  });
  // Rows are sorted by name, so that a busy lock keeps its place. Free locks must not bury the long-held ones.
  const items = $derived.by(() => {
    const before = recent.length ? untrack(() => ticking.now) - LONG_HELD_MS : 0;
    const longHeld = held.filter((grant) => holdersOf(grant).some(({ since_ms }) => since_ms < before));
    const longHeldNames = new Set(longHeld.map(({ name }) => name));
    const rank = ({ name }: Info) => (contended.has(name) ? 0 : longHeldNames.has(name) ? 1 : 2);
    const all = withRecent(held.map(({ info }) => info), recent.filter(({ name }) => covers(answer, name)));
    return all.sort((a, b) => rank(a) - rank(b) || (a.name < b.name ? -1 : 1));
  });
  const free = $derived(items.length - held.length);
  const waiting = $derived(held.reduce((sum, grant) => sum + grant.waiting, 0));
  hideReleasedLocks((name) =>
    kind.domain === "locks" && answer.value && covers(answer, name) ? holdersOf(held.find((grant) => grant.name === name)) : undefined,
  );
  hideResolvedElections((name) => kind.domain === "elections" && held.some((grant) => grant.name === name));
  followVanished(() => kind.withVanished && answer.value && held.length);

  function raiseContended(): void {
    contended = new Set(held.filter((grant) => grant.waiting).map(({ name }) => name));
  }

  function wordsOf(info: Info): string[] {
    return holdersOf(kind.grantOf(info)).flatMap((party) => [holderName(party), party.owner]);
  }
</script>

<Listing
  {...kind}
  of={answer}
  items={kind.withVanished?.(items) ?? items}
  {columns}
  {wordsOf}
  about={kind.about(held.length, waiting) + (free ? ` Also showing ${count(free)} recently used.` : "")}
/>
