<script lang="ts">
  import { logSystem } from "../lib/standing";
  import { count, span } from "../lib/format";
  import { cluster, type Connection } from "../state/cluster.svelte";
  import { place } from "../state/place.svelte";
  import { look, nextTheme } from "../state/theme.svelte";
  import { ticking } from "../state/ticking.svelte";
  import { keyboard } from "./keyboard.svelte";
  import Namespaces from "./Namespaces.svelte";

  let { openMenu }: { openMenu: () => void } = $props();

  const rate = $derived(cluster.last ? cluster.last.reads + cluster.last.writes : 0);
  const WORDS: Record<Connection, string> = {
    live: "Live",
    login: "Not logged in",
    connecting: "Connecting",
    disconnected: "Disconnected",
  };
  const leaderless = $derived(cluster.isLive && cluster.sample !== null && !cluster.hasLeader);
</script>

<header>
  <button type="button" class="menu quiet" aria-label="Menu" onclick={openMenu}>☰</button>
  <p class="state" class:bad={leaderless} role="status" data-state={cluster.connection}>
    <span aria-hidden="true">{cluster.isLive ? "●" : "○"}</span>
    {WORDS[cluster.connection]}{#if cluster.connection === "disconnected"}, trying again{/if}
    {#if leaderless}<strong>· no leader</strong>{/if}
  </p>
  {#if cluster.connection === "disconnected" && cluster.heardAt}
    <span class="warn small">last update {span(ticking.now - cluster.heardAt)} ago ({cluster.reason})</span>
  {/if}
  <dl>
    {#if cluster.hello}
      <div class="wide"><dt>via</dt><dd class="name" data-fact="member">{cluster.hello.member_name}</dd></div>
    {/if}
    <div>
      <dt>revision</dt>
      <dd class="mono" data-fact="revision">{count(cluster.revision)}</dd>
    </div>
    {#if cluster.sample}
      <div class="wide">
        <dt>{logSystem(cluster.sample) ? "on duty" : "leader"}</dt>
        <dd class="name" data-fact="leader">
          {cluster.hasLeader ? cluster.memberName(cluster.sample.leader) : "none"}
        </dd>
        <dt>· term</dt>
        <dd class="mono" data-fact="term">{cluster.sample.term}</dd>
      </div>
      {#if cluster.last}
        <div class="wide"><dd class="mono">{count(Math.round(rate))}</dd><dt>ops/s</dt></div>
      {/if}
    {/if}
  </dl>
  <div class="controls">
    <Namespaces />
    <button type="button" onclick={() => (keyboard.open = "palette")} aria-keyshortcuts="Control+K">
      <span class="wide">Search or run a command</span><span class="thin" aria-hidden="true">⌕</span>
      <kbd class="wide">Ctrl K</kbd><span class="visually-hidden thin">Commands</span>
    </button>
    <button type="button" onclick={nextTheme} aria-label="Theme: {look.theme}" title="Theme: {look.theme}">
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
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 6px 18px;
    min-height: 52px;
    padding: 8px 24px;
    border-bottom: 1px solid var(--line);
    background: var(--surface);
  }

  .state[data-state="live"]:not(.bad) {
    color: var(--ok);
  }

  .state:not([data-state="live"]) {
    color: var(--warn);
  }

  .menu {
    display: none;
    padding: 0 6px;
    font-size: 18px;
  }

  dl,
  dl div {
    display: flex;
    flex-wrap: wrap;
    gap: 2px 18px;
    margin: 0;
  }

  dl div {
    gap: 6px;
  }

  dt {
    color: var(--fg-2);
  }

  dd {
    margin: 0;
    font-weight: 600;
  }

  .controls {
    display: flex;
    align-items: center;
    gap: 8px;
    margin-left: auto;
  }

  .thin {
    display: none;
  }

  @media (max-width: 1180px) {
    .controls .wide {
      display: none;
    }

    .controls .thin {
      display: inline;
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

  /* One line: the revision is shown below on every page that has a history. */
  @media (max-width: 480px) {
    dl {
      display: none;
    }
  }
</style>
