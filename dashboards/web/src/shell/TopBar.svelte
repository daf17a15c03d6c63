<script lang="ts">
  import { logSystem } from "../lib/standing";
  import { plural, span } from "../lib/format";
  import { tolerated } from "../lib/verdict";
  import { cluster, type Connection } from "../state/cluster.svelte";
  import { health } from "../state/health.svelte";
  import { panelOf } from "../state/panels";
  import { place } from "../state/place.svelte";
  import { look, nextTheme } from "../state/theme.svelte";
  import { ticking } from "../state/ticking.svelte";
  import { switchZone, zone } from "../state/times.svelte";
  import { keyboard } from "./keyboard.svelte";
  import Namespaces from "./Namespaces.svelte";

  let { openMenu }: { openMenu: () => void } = $props();

  const WORDS: Record<Connection, string> = {
    live: "Live",
    login: "Not logged in",
    connecting: "Connecting",
    disconnected: "Reconnecting",
  };
  const state = $derived(stateNow());
  const hasHistory = $derived(cluster.epoch > 0 && panelOf(place.panel)?.isLiveOnly !== true);
  const isHistoryShown = $derived(place.isHistoryOpen || place.isPast);

  /** The state of the connection and the cluster. It is green only while every member is working. */
  function stateNow(): { tone: "ok" | "warn" | "bad"; words: string; detail?: string } {
    const { connection, sample, unreachable } = cluster;
    if (cluster.isSilent) return { tone: "bad", words: "Disconnected" };
    if (connection !== "live") return { tone: "warn", words: WORDS[connection] };
    if (cluster.leaderlessMs || (sample && !cluster.hasLeader)) {
      if (health.ownStall) return { tone: "bad", words: "Member not serving" };
      if (sample && logSystem(sample)) return { tone: "bad", words: "Log unreachable" };
      return { tone: "bad", words: sample && tolerated(sample) < 0 ? "No quorum" : "No leader" };
    }
    const tone = health.outages.length ? "bad" : "warn";
    if (unreachable.length) return { tone, words: "Degraded", detail: `${plural(unreachable.length, "member")} unreachable` };
    return health.outages.length ? { tone, words: "Degraded" } : { tone: "ok", words: WORDS.live };
  }

  function toggleHistory(): void {
    place.isHistoryOpen = !isHistoryShown;
    if (place.isPast) place.travel(0);
  }
</script>

<header class="row">
  <button type="button" class="menu quiet" aria-label="Menu" onclick={openMenu}>☰</button>
  <p class="state {state.tone}" role="status" data-state={cluster.connection} data-tone={state.tone}>
    <span aria-hidden="true">{!cluster.isLive ? "○" : state.tone === "ok" ? "●" : "▲"}</span>
    {state.words}{#if state.detail}<span class="detail">: {state.detail}</span>{/if}
  </p>
  {#if cluster.isSilent && cluster.heardAt}
    <span class="dim small detail" title={cluster.reason}>last update {span(ticking.now - cluster.heardAt)} ago</span>
  {/if}
  <dl class="row">
    {#if cluster.hello}
      <div class="row wide"><dt class="dim">member</dt><dd class="name" data-fact="member">{cluster.hello.member_name}</dd></div>
    {/if}
    <div class="row">
      <dt class="dim">revision</dt>
      <dd class="mono" data-fact="revision">{cluster.revision}</dd>
    </div>
    {#if cluster.sample}
      <div class="row wide">
        <dt class="dim">{logSystem(cluster.sample) ? "active" : "leader"}</dt>
        <dd class="name" data-fact="leader">
          {cluster.hasLeader ? cluster.memberName(cluster.sample.leader) : "none"}
        </dd>
      </div>
    {/if}
  </dl>
  <div class="controls">
    <Namespaces />
    {#if hasHistory}
      <button type="button" aria-label="History" title="View an earlier revision" aria-pressed={isHistoryShown} onclick={toggleHistory}>
        <svg viewBox="0 0 16 16" aria-hidden="true"><circle cx="8" cy="8" r="6.25" /><path d="M8 4.5V8l2.5 1.5" /></svg>
        <span class="wide">History</span>
      </button>
    {/if}
    <button type="button" onclick={() => (keyboard.open = "palette")} aria-label="Search Ctrl K" aria-keyshortcuts="Control+K">
      <svg viewBox="0 0 16 16" aria-hidden="true"><circle cx="7" cy="7" r="4.75" /><path d="m10.5 10.5 4 4" /></svg>
      <span class="wide">Search</span> <kbd class="wide">Ctrl K</kbd>
    </button>
    <button type="button" class="zone" title="Show times in UTC" aria-pressed={zone.isUtc} onclick={switchZone}>UTC</button>
    <button type="button" class="theme" onclick={nextTheme} aria-label="Theme: {look.theme}" title="Theme: {look.theme}">
      <span aria-hidden="true">{look.theme === "system" ? "◐" : look.theme === "light" ? "○" : "●"}</span>
    </button>
  </div>
</header>
{#if place.isPast}<p class="visually-hidden" role="status">Viewing the past</p>{/if}

<style>
  header {
    position: sticky;
    top: 0;
    z-index: 3;
    gap: 6px 18px;
    min-height: 52px;
    padding: 8px 24px;
    border-bottom: 1px solid var(--line);
    background: var(--surface);
  }

  .state:not(.ok) {
    font-weight: 600;
  }

  .menu {
    display: none;
    padding: 0 6px;
    font-size: 18px;
  }

  dl {
    gap: 2px 18px;
  }

  dl div {
    gap: 6px;
  }

  dd {
    font-weight: 600;
  }

  .controls {
    display: flex;
    align-items: center;
    gap: 8px;
    margin-left: auto;
  }

  svg {
    width: 14px;
    fill: none;
    stroke: currentColor;
    stroke-linecap: round;
    stroke-width: 1.5;
  }

  [aria-pressed="true"] {
    border-color: var(--accent);
    background: var(--accent-weak);
  }

  @media (max-width: 1180px) {
    .controls .wide {
      display: none;
    }
  }

  @media (max-width: 820px) {
    header {
      gap: 6px 10px;
      padding: 8px 12px;
    }

    .menu {
      display: inline-flex;
    }

    dl .wide {
      display: none;
    }
  }

  /* Keep the bar on one line. The palette can switch the time zone. */
  @media (max-width: 480px) {
    dl,
    .detail,
    .zone {
      display: none;
    }

    .controls {
      flex: 1 1 190px;
      justify-content: flex-end;
      gap: 4px;
      min-width: 0;
    }

    .controls button {
      flex: none;
    }
  }
</style>
