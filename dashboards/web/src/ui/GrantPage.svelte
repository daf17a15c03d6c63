<!-- One lock, semaphore or election, held or not: its current and past holders. -->
<script lang="ts" generics="Info, H extends Holder">
  import { hasCode } from "coordinator-sdk/connection";
  import type { GrantDomain } from "coordinator-sdk/protocol";
  import type { ComponentProps } from "svelte";

  import { holdersOf, type Holder } from "../lib/grants";
  import { records } from "../lib/systemkey";
  import { cluster } from "../state/cluster.svelte";
  import { place } from "../state/place.svelte";
  import { hideReleasedLocks, hideResolvedElections } from "../state/resolved";
  import { resource } from "../state/resource.svelte";
  import { markUsedWhen } from "../state/usage.svelte";
  import { followVanished, lossOf } from "../state/vanished.svelte";
  import Card from "./Card.svelte";
  import Detail from "./Detail.svelte";
  import Empty from "./Empty.svelte";
  import Grant from "./Grant.svelte";
  import GrantHistory from "./GrantHistory.svelte";
  import Loaded from "./Loaded.svelte";
  import Loss from "./Loss.svelte";

  type Props = Omit<ComponentProps<typeof Grant<Info, H>>, "grant" | "endOf"> & { name: string };

  let { kind, name, details, loss }: Props = $props();

  let history = $state<ReturnType<typeof GrantHistory>>();
  const answer = resource({
    ask: async (revision) => {
      try {
        const request = { namespace: place.namespace, name, revision };
        return kind.grantOf((await cluster.client.call(`${kind.domain}.get`, request)) as Info);
      } catch (error) {
        if (hasCode(error, "not_found")) return null;
        throw error;
      }
    },
    // The `blocked` records say what the holders themselves wait for.
    scopes: () => ["holder", "waiter", "blocked"].map((part) => records(place.namespace, kind.domain, part, name)),
  });
  const holders = $derived(holdersOf(answer.value).map(({ token }) => token).join());
  hideReleasedLocks((lock) =>
    kind.domain === "locks" && lock === name && answer.value !== undefined ? holdersOf(answer.value) : undefined,
  );
  const isHeld = $derived(Boolean(answer.value?.holder));
  const vanished = $derived(lossOf(kind.domain, name));
  hideResolvedElections((election) => kind.domain === "elections" && election === name && isHeld);
  followVanished(() => (kind.withVanished && answer.value !== undefined ? Number(isHeld) : undefined));
  markUsedWhen(() => Boolean(answer.value?.holder || answer.value?.shared?.taken));
</script>

<Detail domain={kind.domain} {name}>
  <Loaded of={answer}>
    {#snippet children(grant)}
      {#if grant && (grant.holder || grant.waiting || grant.shared?.taken)}
        <Grant {kind} {grant} endOf={({ token }) => history?.endOf(token)} {details} {loss} />
      {:else if vanished}
        <Card>
          <Loss loss={vanished} />
          <p class="dim">Last leader: {vanished.last}</p>
        </Card>
      {:else}
        <Card><Empty>This {kind.noun} {kind.free}{place.isPast ? " at this revision" : ""}.</Empty></Card>
      {/if}
    {/snippet}
  </Loaded>
  <Card title={kind.changes ?? "Holder history"}>
    <GrantHistory bind:this={history} domain={kind.domain as GrantDomain} {name} {holders} />
  </Card>
</Detail>
