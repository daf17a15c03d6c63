<!-- Past holders, for how long each held it and how that ended, newest first; loaded when opened. -->
<script lang="ts">
  import type { GrantDomain, PastGrant } from "coordinator-sdk/protocol";

  import { count, day, moment, process, span } from "../lib/format";
  import { place } from "../state/place.svelte";
  import { read } from "../state/resource.svelte";
  import { ticking } from "../state/ticking.svelte";
  import Loaded from "./Loaded.svelte";

  interface Props {
    domain: GrantDomain;
    name: string;
  }

  let { domain, name }: Props = $props();

  const STEP = 20;
  let limit = $state(STEP);
  const history = read("cluster.grants", () => ({ domain, name, limit }), { everyMs: 5_000 });

  /** Highlight the grants that their holders lost. */
  function mood({ ending }: PastGrant): string {
    if (ending === "forced" || ending === "expired") return "bad";
    return ending === "replaced" || ending === "closed" ? "warn" : "dim";
  }

  function held({ since_ms, until_ms }: PastGrant): string {
    const ms = (until_ms || ticking.now) - since_ms;
    return ms < 1_000 ? "under 1 s" : span(ms);
  }
</script>

<Loaded of={history}>
  {#snippet children({ grants, more })}
    <ol reversed data-fact="history">
      {#each grants as grant (`${grant.token} ${grant.session} ${grant.owner}`)}
        <li data-ending={grant.ending}>
          <button
            type="button"
            class="quiet small mono"
            title="{moment(grant.since_ms)}: show everything as it was then"
            onclick={() => place.travel(grant.token)}>{day(grant.since_ms)}</button
          >
          <span>
            <strong class="name">{grant.owner}</strong>
            <span class="small dim">{process(grant)}</span>
            {#if grant.until_ms}
              took it, held {held(grant)}<span class={mood(grant)}>, {grant.account}</span>
            {:else}
              took it, <strong class="accent">has held it for {held(grant)}</strong>
            {/if}
            <span class="small dim">· token {count(grant.token)}</span>
          </span>
        </li>
      {:else}
        <li class="dim small">Nobody has held it since the history begins.</li>
      {/each}
    </ol>
    {#if more}
      <button type="button" class="small" onclick={() => (limit += 2 * STEP)}>Older ones</button>
    {/if}
  {/snippet}
</Loaded>

<style>
  ol {
    margin: 8px 0;
  }

  li {
    display: grid;
    grid-template-columns: minmax(76px, auto) minmax(0, 1fr);
    gap: 8px;
    align-items: baseline;
    padding: 3px 0;
  }

  li button {
    justify-content: flex-start;
    min-height: 22px;
    padding: 0;
    color: var(--accent);
  }
</style>
