<!-- Banners on every page: an outage, with what still works and what to do; or unauthenticated access. -->
<script lang="ts">
  import { clock, span } from "../lib/format";
  import { cluster } from "../state/cluster.svelte";
  import { health } from "../state/health.svelte";
  import { href } from "../state/place.svelte";
  import { session } from "../state/session.svelte";
  import { ticking } from "../state/ticking.svelte";
  import Findings from "../ui/Findings.svelte";

  const isLeaderless = $derived(cluster.isLive && cluster.leaderlessMs > 0);
  const isSilent = $derived(cluster.connection === "disconnected" && cluster.sample !== null);
  const own = $derived(cluster.hello?.member_name);
  const sinceMs = $derived(cluster.heardAt - cluster.leaderlessMs);
  const lost = $derived(health.outages.find(({ kind }) => kind === "no_leader"));
  const others = $derived(health.outages.filter(({ kind }) => kind !== "no_leader"));
</script>

{#if isLeaderless}
  <section class="bad" role="alert" data-outage="leaderless">
    <p class="first">
      <span aria-hidden="true">▲</span>
      {#if lost}
        {lost.found} since {clock(sinceMs)}.
      {:else}
        No leader: writes are refused since {clock(sinceMs)}.
      {/if}
    </p>
    {#if lost}<p class="advice">{lost.advice}</p>{/if}
    <p>
      Discovery and other reads go on with what {own} had at {clock(sinceMs)}, {span(cluster.leaderlessMs)}
      ago. Watches and topics stand still, and no lock or leadership changes hands.
    </p>
  </section>
{:else if isSilent}
  <section class="bad" role="alert" data-outage="silent">
    <p>
      <span aria-hidden="true">▲</span>
      <strong>No member answers for {span(ticking.now - cluster.heardAt)}.</strong>
      What you see is how things stood at {clock(cluster.heardAt)}. See that the members run and that this
      machine reaches them; this page goes on by itself.
    </p>
  </section>
{/if}
{#if others.length && !isSilent}
  <div class="others" role="alert"><Findings findings={others} /></div>
{/if}
{#if session.isKnown && session.isOpen && !session.isOn}
  <section class="warn" aria-label="Unguarded">
    <p>
      <span aria-hidden="true">▲</span>
      <strong>Everybody may do everything here.</strong>
      Member {cluster.hello?.member_name} runs with <code>--insecure-open</code>, and authentication is off.
      To close it, <a href={href("access")}>turn authentication on</a> or run
      <code>coordctl auth init</code>, and start the members with TLS and without that flag.
    </p>
  </section>
{/if}

<style>
  section {
    display: grid;
    gap: 4px;
    padding: 10px 24px;
    border-bottom: 2px solid;
  }

  .bad {
    background: var(--bad-weak);
  }

  .warn {
    background: var(--warn-weak);
  }

  .others {
    padding: 12px 24px 0;
  }

  p {
    color: var(--fg);
  }

  .first {
    font-size: 18px;
    font-weight: 650;
    line-height: 26px;
  }

  .advice {
    font-weight: 600;
  }

  span {
    color: var(--bad);
  }

  .warn span {
    color: var(--warn);
  }

  @media (max-width: 820px) {
    section {
      padding: 10px 12px;
    }

    .others {
      padding: 12px 12px 0;
    }
  }
</style>
