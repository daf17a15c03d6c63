<!-- A holder, followed by its waiters in queue order. -->
<script lang="ts" generics="Info, H extends Holder">
  import type { Snippet } from "svelte";

  import type { Grant, Holder, Kind } from "../lib/grants";
  import { count } from "../lib/format";
  import { holderName, ownerNote } from "../lib/holders";
  import { problemsOf } from "./problems";
  import Lasting from "./Lasting.svelte";

  interface Props {
    kind: Kind<Info, H>;
    grant: Grant<H>;
    /** The holder. */
    children: Snippet;
  }

  let { kind, grant, children }: Props = $props();

  const STEP = 11;
  let limit = $state(STEP);
  const { queue } = $derived(grant);
  const left = $derived(Math.max(grant.waiting, queue.length) - Math.min(limit, queue.length));
</script>

<div>
  <ol aria-label="{kind.line ?? 'Holder and queue'} of {grant.name}">
    <li class="first" class:problem={problemsOf(kind.domain, grant.name).length > 0}>{@render children()}</li>
    {#each queue.slice(0, limit) as waiter, at (waiter.ticket)}
      <li class="waiter" data-place={at + 1}>
        <span class="place mono" aria-label="position {at + 1}">{at + 1}</span>
        <span class="who">
          <strong class="name">{holderName(waiter)}</strong>
          {#if ownerNote(waiter)}<span class="small dim">Owner: <span class="name">{ownerNote(waiter)}</span></span>{/if}
          <span class="small dim">
            <Lasting label={kind.waiting ?? "Waiting for"} ms={waiter.since_ms} />
            {#if waiter.reason}· {waiter.reason}{/if}
          </span>
        </span>
      </li>
    {:else}
      {#if !grant.waiting}<li class="nobody dim">{kind.nobody ?? "No waiters"}</li>{/if}
    {/each}
    {#if left > 0}
      <li class="more">
        {#if queue.length > limit}
          <button type="button" onclick={() => (limit += 5 * STEP)}>Show more ({count(left)})</button>
        {:else}and {count(left)} more{/if}
      </li>
    {/if}
  </ol>
</div>

<style>
  div {
    container-type: inline-size;
  }

  /* Show all waiters: the queue wraps to the next row. */
  ol {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(min(250px, 100%), 1fr));
    gap: 10px 24px;
  }

  li {
    position: relative;
    display: flex;
    align-items: center;
    gap: 10px;
    min-width: 0;
    padding: 8px 12px;
    border: 1px solid var(--line);
    border-radius: 8px;
  }

  .first {
    grid-column: span 2;
    border: 2px solid var(--accent);
    background: var(--accent-weak);
  }

  .first.problem {
    --accent: var(--warn);
    --accent-weak: var(--warn-weak);
  }

  .first :global(.dim) {
    color: var(--fg);
  }

  .nobody {
    border-style: dashed;
  }

  .more {
    border: 0;
  }

  .place {
    display: grid;
    flex: none;
    place-items: center;
    min-width: 26px;
    height: 26px;
    border-radius: 13px;
    background: var(--sunken);
  }

  .who {
    display: grid;
    min-width: 0;
  }

  /* Wide enough for the next waiter beside the holder. */
  @container (min-width: 798px) {
    .first + .waiter::before {
      content: "←";
      position: absolute;
      left: -20px;
      color: var(--fg-2);
    }
  }

  @container (max-width: 523px) {
    ol {
      grid-template-columns: minmax(0, 1fr);
      gap: 8px;
    }

    .first {
      grid-column: auto;
    }
  }
</style>
