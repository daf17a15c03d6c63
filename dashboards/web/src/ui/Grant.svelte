<!-- One lock, semaphore or election: its holder and its queue. -->
<script lang="ts" generics="Info, H extends Holder">
  import type { Snippet } from "svelte";

  import { count } from "../lib/format";
  import type { Grant, Holder, Kind, Waiter } from "../lib/grants";
  import { holderName, ownerNote } from "../lib/holders";
  import { records } from "../lib/systemkey";
  import { cluster } from "../state/cluster.svelte";
  import { dialog } from "../state/dialog.svelte";
  import { href, place } from "../state/place.svelte";
  import { resource } from "../state/resource.svelte";
  import { session } from "../state/session.svelte";
  import Card from "./Card.svelte";
  import HandOver from "./HandOver.svelte";
  import Queue from "./Queue.svelte";
  import Revoke from "./Revoke.svelte";
  import SessionLink from "./SessionLink.svelte";
  import Since from "./Since.svelte";
  import TtlRing from "./TtlRing.svelte";

  interface Props {
    kind: Kind<Info, H>;
    grant: Grant<H>;
    /** Further details of the holder. */
    details: Snippet<[H]>;
    /** Explains the effect of revoking the grant, given the next waiter and the number of other holders. */
    loss: Snippet<[H, Waiter | undefined, number]>;
  }

  let { kind, grant, details, loss }: Props = $props();

  const HOLDERS_SHOWN = 20;
  // The list has only the number of waiters; the queue is fetched here.
  const hasMore = $derived(grant.waiting > 0 || !!grant.shared?.taken);
  const detail = resource({
    key: () => [grant.name, grant.waiting, grant.holder?.token, grant.shared?.taken],
    ask: async (revision) => {
      if (!hasMore) return grant;
      const request = { namespace: place.namespace, name: grant.name, revision };
      return kind.grantOf((await cluster.client.call(`${kind.domain}.get`, request)) as Info);
    },
    scopes: () =>
      (hasMore ? ["waiter", "blocked", ...(grant.shared ? ["holder"] : [])] : []).map((part) =>
        records(place.namespace, kind.domain, part, grant.name),
      ),
  });
  const queue = $derived(detail.value?.queue ?? []);
  // What the holders themselves wait for is returned only with the queue.
  const seen = $derived(detail.value?.holder);
  const holders = $derived(
    grant.holder
      ? [seen?.ticket === grant.holder.ticket ? seen : grant.holder]
      : (detail.value?.shared?.holders ?? []),
  );
  const mayEnd = $derived(session.mayChange(kind.permission, grant.name));
  const next = $derived(queue[0] ?? grant.queue[0]);

  function revoke(holder: H): void {
    dialog.open(Revoke<Info, H>, { kind, grant, holder, next, loss });
  }
</script>

<Card>
  <Queue {kind} {grant} {queue}>
    <div class="holders stack">
      {#each holders.slice(0, HOLDERS_SHOWN) as holder (holder.ticket)}
        <div class="one">
          <TtlRing session={holder.session} />
          <div class="holder">
            <strong class="small accent">
              {#if kind.mark}<span aria-hidden="true">{kind.mark}</span>{/if}
              {kind.holder ?? "Holder"}
            </strong>
            <strong class="name">{holderName(holder)}</strong>
            {#if ownerNote(holder)}<span class="small">Owner: <span class="name">{ownerNote(holder)}</span></span>{/if}
            <span class="small dim">
              {kind.held ?? "Held for"}
              <Since ms={holder.since_ms} />
            </span>
            {@render details(holder)}
            {#if holder.waits_for}
              {@const { kind: panel, name, also } = holder.waits_for}
              <span class="small" data-fact="waits-for">
                Blocked: waiting for {panel === "locks" ? "lock" : "semaphore"}
                <a class="name" href={href(panel, [name])}>{name}</a>{also.map((other) => ` and ${other}`).join("")}
              </span>
            {/if}
            {#if holder.asked_to_leave}
              <span class="small">Hand-over requested: {holder.asked_to_leave}</span>
            {/if}
            <span class="small"><SessionLink id={holder.session} text="Session" otherwise="" /></span>
          </div>
          {#if grant.shared}{@render end(holder)}{/if}
        </div>
      {:else}
        <span class="dim">No holders</span>
      {/each}
      {#if holders.length > HOLDERS_SHOWN}
        <span class="dim">and {count(holders.length - HOLDERS_SHOWN)} more</span>
      {/if}
    </div>
  </Queue>
  <div class="foot row between">
    <p class="row">
      <span class="dim small">{grant.shared && !grant.shared.limit ? "Shared holders" : kind.token}</span>
      {#if grant.shared}
        <strong class="mono" data-fact="taken"
          >{count(grant.shared.taken)}{grant.shared.limit ? ` of ${count(grant.shared.limit)}` : ""}</strong
        >
      {:else if grant.holder}
        <span class="mono" data-fact="token">{grant.holder.token}</span>
      {/if}
    </p>
    {#if grant.holder}
      <div class="row">
        {#if mayEnd && (kind.domain === "locks" || kind.domain === "elections") && next}
          {@const asked = { domain: kind.domain, name: grant.name, holder: grant.holder, next }}
          <button type="button" onclick={() => dialog.open(HandOver, asked)}>Hand over…</button>
        {/if}
        {@render end(grant.holder)}
      </div>
    {/if}
  </div>
</Card>

{#snippet end(holder: H)}
  {#if mayEnd}
    <button type="button" class="danger" onclick={() => revoke(holder)}>
      {kind.verb.split(" ")[0]}…
    </button>
  {/if}
{/snippet}

<style>
  .foot {
    margin-top: 12px;
  }

  .holder > .name {
    font-size: 15px;
  }

  .holders {
    flex: 1;
  }

  .one {
    display: flex;
    align-items: center;
    gap: 12px;
  }

  .one > :global(:not(.holder)) {
    flex: none;
  }

  .holder {
    display: grid;
    flex: 1;
    min-width: 0;
  }
</style>
