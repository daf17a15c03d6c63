<!-- Banners on every page: an outage, with what still works and what to do; or unauthenticated access. -->
<script lang="ts">
  import { span } from "../lib/format";
  import { logSystem } from "../lib/standing";
  import { cluster } from "../state/cluster.svelte";
  import { health } from "../state/health.svelte";
  import { href, place } from "../state/place.svelte";
  import { session } from "../state/session.svelte";
  import { ticking } from "../state/ticking.svelte";
  import { clock } from "../state/times.svelte";
  import Command from "../ui/Command.svelte";
  import Findings from "../ui/Findings.svelte";
  import HelpLink from "../ui/HelpLink.svelte";
  import Sentence from "../ui/Sentence.svelte";

  const DRILL = "/manual/docs/operating/backups.html#lost-quorum";

  /** Whether a phone shows the whole banner. Wider screens always do. */
  let isExpanded = $state(false);
  const isLeaderless = $derived(cluster.isLive && cluster.leaderlessMs > 0);
  const isSilent = $derived(cluster.isSilent && cluster.sample !== null);
  const isRaft = $derived(!cluster.sample || !logSystem(cluster.sample));
  const own = $derived(cluster.hello?.member_name);
  const sinceMs = $derived(cluster.heardAt - cluster.leaderlessMs);
  const lost = $derived(health.ownStall ?? health.outages.find(({ kind }) => kind === "no_leader"));
  const others = $derived(health.outages.filter((each) => each.kind !== "no_leader" && !(isLeaderless && each === lost)));
</script>

{#if isLeaderless}
  <section class="bad" class:collapsed={!isExpanded} role="alert" data-outage="leaderless">
    <p class="first">
      <span class="bad" aria-hidden="true">▲</span>
      <Sentence text="{lost?.found ?? 'No leader. Writes and linearizable reads (the default) fail'}." />
      <button type="button" class="small" aria-expanded={isExpanded} onclick={() => (isExpanded = !isExpanded)}>
        {isExpanded ? "Less" : "More"}
      </button>
    </p>
    <p class="detail">
      Serializable reads and local copies still work, but their data may be stale.
      {#if health.ownStall}
        Clients move to the members that are serving.
      {:else}
        Locks and leadership do not change hands, and watches receive no events.
      {/if}
    </p>
    <p class:detail={place.panel !== "overview"}>
      {#if lost}<Sentence text={lost.advice} />{/if}
      {#if cluster.sample && place.panel !== "cluster"}<a href={href("cluster")}>View the members</a>.{/if}
      {#if isRaft && !health.ownStall}See <HelpLink path={DRILL}>how to recover from a lost quorum</HelpLink>.{/if}
    </p>
    <p class="small detail">
      The outage began at {clock(sinceMs)}, as observed by member '{own}'. Until it ends, the dashboard is read-only and
      shows the last known state of that member.
    </p>
  </section>
{:else if isSilent}
  <section class="bad" role="alert" data-outage="silent">
    <p>
      <span class="bad" aria-hidden="true">▲</span>
      <strong>No member has responded for {span(ticking.now - cluster.heardAt)}.</strong>
      This page shows the state as of {clock(cluster.heardAt)}. Check that the members are running and reachable
      from this machine. The dashboard reconnects automatically.
    </p>
  </section>
{/if}
{#if others.length && !isSilent}
  <div class="others" role="alert"><Findings findings={others} /></div>
{/if}
{#if session.isKnown && session.isOpen && !session.isOn}
  <section class="warn" aria-label="Security warning">
    <p>
      <span class="warn" aria-hidden="true">▲</span>
      <strong>Anyone who can reach this member has full access.</strong>
      Member <code>{own}</code> runs with <code>--insecure-open</code>, and authentication is disabled. To secure
      the cluster, <a href={href("access")}>enable authentication</a> or run <Command text="coordctl auth init" isInline />. Then
      restart the members with TLS and without that flag.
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

  section.bad {
    background: var(--bad-weak);
  }

  section.warn {
    background: var(--warn-weak);
  }

  .others {
    padding: 12px 24px 0;
  }

  p {
    color: var(--fg);
    overflow-wrap: anywhere;
  }

  .first {
    font-size: 16px;
    font-weight: 650;
    line-height: 26px;
  }

  @media (min-width: 641px) {
    .first button {
      display: none;
    }
  }

  @media (max-width: 640px) {
    .first {
      font-size: 14px;
      line-height: 20px;
    }

    .collapsed .detail {
      display: none;
    }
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
