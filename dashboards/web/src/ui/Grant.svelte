<!-- One lock, semaphore or election: its holder and its queue. -->
<script lang="ts" generics="Info, H extends Holder">
  import type { Snippet } from "svelte";

  import type { Grant, Holder, Kind, Waiter } from "../lib/grants";
  import { records } from "../lib/systemkey";
  import { count, process } from "../lib/format";
  import { cluster } from "../state/cluster.svelte";
  import { href, place } from "../state/place.svelte";
  import { resource } from "../state/resource.svelte";
  import { session } from "../state/session.svelte";
  import Confirm from "./Confirm.svelte";
  import Field from "./Field.svelte";
  import HandOver from "./HandOver.svelte";
  import Queue from "./Queue.svelte";
  import NamedCard from "./NamedCard.svelte";
  import Since from "./Since.svelte";
  import TtlRing from "./TtlRing.svelte";

  interface Props {
    kind: Kind<Info, H>;
    grant: Grant<H>;
    /** Further details of the holder. */
    details: Snippet<[H]>;
    /** Explains the effect of revoking the grant, given the next waiter and the number of other holders. */
    loss: Snippet<[H, Waiter | undefined, number]>;
    hasHistory?: boolean;
  }

  let { kind, grant, details, loss, hasHistory = true }: Props = $props();

  const HOLDERS_SHOWN = 20;
  /** The holder when the dialog was opened; only that holder is revoked. */
  let losing = $state.raw<H | null>(null);
  let reason = $state("");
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

  function ask(holder: H): void {
    reason = "";
    losing = holder;
  }
</script>

<NamedCard
  domain={kind.domain}
  name={grant.name}
  changes={kind.changes ?? "Who has held it"}
  {hasHistory}
>
  {#snippet facts()}
    <span class="dim small">{grant.shared && !grant.shared.limit ? "shared by" : kind.token}</span>
    {#if grant.shared}
      <span class="mono token" data-fact="taken"
        >{count(grant.shared.taken)}{grant.shared.limit ? ` of ${count(grant.shared.limit)}` : ""}</span
      >
    {:else if grant.holder}
      <span class="mono token" data-fact="token">{count(grant.holder.token)}</span>
    {/if}
  {/snippet}
  {#snippet actions()}
    {#if grant.holder}
      {#if mayEnd && (kind.domain === "locks" || kind.domain === "elections") && queue[0]}
        <HandOver domain={kind.domain} name={grant.name} holder={grant.holder} next={queue[0]} />
      {/if}
      {@render end(grant.holder)}
    {/if}
  {/snippet}
  <Queue
    label="{kind.line ?? 'Holder and queue'} of {grant.name}"
    {queue}
    waiting={grant.waiting}
    verb={kind.waiting ?? "waiting"}
    nobody={kind.nobody ?? "Nobody is waiting"}
  >
    <div class="holders">
      {#each holders.slice(0, HOLDERS_SHOWN) as holder (holder.ticket)}
        <div class="one">
          <TtlRing session={holder.session} />
          <div class="holder">
            <strong class="small accent">
              {#if kind.mark}<span aria-hidden="true">{kind.mark}</span>{/if}
              {kind.holder ?? "Holder"}
            </strong>
            <span class="name">{process(holder)}</span>
            <span class="small dim">
              as <strong class="name">{holder.owner}</strong>, {kind.held ?? "held"}
              <Since ms={holder.since_ms} /> ·
              <a class="name" href={href("sessions", [holder.session])}>{holder.session.slice(0, 6)}…</a>
            </span>
            {@render details(holder)}
            {#if holder.waits_for}
              {@const { kind: panel, name: filter, also } = holder.waits_for}
              <span class="small" data-fact="waits-for">
                Waits itself for <a class="name" href={href(panel, [], new URLSearchParams({ filter }))}
                  >{filter}</a
                >{also.map((other) => ` and ${other}`).join("")}, of the {panel}
              </span>
            {/if}
            {#if holder.asked_to_leave}
              <span class="small">Asked to leave: {holder.asked_to_leave}</span>
            {/if}
          </div>
          {#if grant.shared}{@render end(holder)}{/if}
        </div>
      {:else}
        <span class="dim">Nobody has any</span>
      {/each}
      {#if holders.length > HOLDERS_SHOWN}
        <span class="dim">+ {count(holders.length - HOLDERS_SHOWN)} more</span>
      {/if}
    </div>
  </Queue>
</NamedCard>
{#if losing}
  {@const holder = losing}
  <Confirm
    title="{kind.question} {grant.name}?"
    verb={kind.verb}
    name={grant.name}
    isReady={!kind.hasReason || reason.trim() !== ""}
    act={() => kind.end(grant.name, holder, reason.trim(), !!grant.shared)}
    close={() => (losing = null)}
  >
    <p>
      {@render loss(holder, queue[0], (grant.shared?.taken ?? 1) - 1)}
      writes that it guards with token {count(holder.token)} are refused from now on.
    </p>
    {#if kind.hasReason}
      <Field maxlength={200} bind:value={reason}>
        Why? It is sent to the holder and kept in the audit trail.
      </Field>
    {/if}
  </Confirm>
{/if}

{#snippet end(holder: H)}
  {#if mayEnd}
    <button type="button" class="danger" onclick={() => ask(holder)}>{kind.verb.split(" ")[0]}…</button>
  {/if}
{/snippet}

<style>
  .token {
    font-size: 17px;
  }

  .holders {
    display: grid;
    flex: 1;
    gap: 12px;
    min-width: 0;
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
    overflow-wrap: anywhere;
  }
</style>
