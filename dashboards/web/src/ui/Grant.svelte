<!-- One lock, semaphore or election: its holder and its queue. -->
<script lang="ts" generics="Info, H extends Holder">
  import type { Snippet } from "svelte";

  import { count } from "../lib/format";
  import { holdersOf, type Grant, type Holder, type Kind, type Waiter } from "../lib/grants";
  import { holderName, ownerNote } from "../lib/holders";
  import { dialog } from "../state/dialog.svelte";
  import { href } from "../state/place.svelte";
  import { session } from "../state/session.svelte";
  import Card from "./Card.svelte";
  import HandOver from "./HandOver.svelte";
  import Lasting from "./Lasting.svelte";
  import Queue from "./Queue.svelte";
  import Revoke from "./Revoke.svelte";
  import SessionLink from "./SessionLink.svelte";
  import TtlRing from "./TtlRing.svelte";

  interface Props {
    kind: Kind<Info, H>;
    grant: Grant<H>;
    /** When a holder's grant ended, if that is known. */
    endOf: (holder: H) => number | undefined;
    /** Further details of the holder. */
    details: Snippet<[H]>;
    /** Explains the effect of revoking the grant, given the next waiter and the number of other holders. */
    loss: Snippet<[H, Waiter | undefined, number]>;
  }

  let { kind, grant, endOf, details, loss }: Props = $props();

  const HOLDERS_SHOWN = 20;
  const holders = $derived(holdersOf(grant));
  const mayEnd = $derived(session.mayChange(kind.permission, grant.name));
  const next = $derived(grant.queue[0]);
</script>

<Card>
  <Queue {kind} {grant}>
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
              <Lasting label={kind.held ?? "Held for"} ms={holder.since_ms} untilMs={endOf(holder)} />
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
    <button type="button" class="danger" onclick={() => dialog.open(Revoke<Info, H>, { kind, grant, holder, next, loss })}>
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
