<script lang="ts">
  import { tick } from "svelte";

  import { span } from "../lib/format";
  import { dialog } from "../state/dialog.svelte";
  import { rememberFocus } from "../state/focus.svelte";
  import { health, toneOf } from "../state/health.svelte";
  import { allowedPanels, GROUPS, type Panel } from "../state/panels";
  import { href, place } from "../state/place.svelte";
  import { session } from "../state/session.svelte";
  import { ticking } from "../state/ticking.svelte";
  import { followUsage } from "../state/usage.svelte";
  import HelpLink from "../ui/HelpLink.svelte";
  import ChangePassword from "./ChangePassword.svelte";

  let { isOpen, close }: { isOpen: boolean; close: () => void } = $props();
  let isExpanded = $state(false);
  const isUnused = followUsage();
  const unused = $derived(allowedPanels().filter((panel) => isUnused(panel) && !health.on(panel.name).length));
  const listed = $derived(allowedPanels().filter((panel) => !unused.includes(panel)));
  const groups = $derived(
    GROUPS.map((group) => ({ group, members: listed.filter((panel) => panel.group === group) })).filter(
      ({ members }) => members.length,
    ),
  );
  let home: HTMLElement | undefined = $state();

  // The focus moves into the open menu, and back to where it was once the menu closes.
  $effect.pre(() => {
    if (!isOpen) return;
    const restore = rememberFocus();
    void tick().then(() => home?.focus());
    return () => {
      if (home?.parentElement?.contains(document.activeElement)) (document.activeElement as HTMLElement).blur();
      restore();
    };
  });
</script>

<svelte:window onkeydown={(event) => isOpen && event.key === "Escape" && close()} />

{#if isOpen}<button type="button" class="veil" aria-label="Close the menu" onclick={close}></button>{/if}
<nav aria-label="Pages" class:open={isOpen}>
  <a class="brand" href={href("overview")} onclick={close} bind:this={home}>
    <svg viewBox="0 0 32 32" width="22" height="22" aria-hidden="true">
      <path d="M16 5 27 16 16 27 5 16Z" fill="none" stroke="currentColor" stroke-width="2.5" />
      <path d="M16 11 21 16 16 21 11 16Z" fill="currentColor" />
    </svg>
    coordinator
  </a>
  {#each groups as { group, members } (group)}
    <div>
      {#if group !== GROUPS[0]}<p class="group" id="menu-{group}">{group}</p>{/if}
      <ul class="menu" aria-labelledby={group === GROUPS[0] ? undefined : `menu-${group}`}>
        {@render entries(members)}
      </ul>
    </div>
  {/each}
  {#if unused.length}
    <div>
      <button
        type="button"
        class="group quiet"
        id="menu-unused"
        aria-expanded={isExpanded}
        aria-controls="unused-pages"
        onclick={() => (isExpanded = !isExpanded)}
      >
        Not in use ({unused.length}) <span aria-hidden="true">{isExpanded ? "▾" : "▸"}</span>
      </button>
      <ul class="menu" id="unused-pages" aria-labelledby="menu-unused">
        {@render entries(unused.filter(({ name }) => isExpanded || name === place.panel))}
      </ul>
    </div>
  {/if}
  <p class="help small">
    <HelpLink path="/manual/docs/getting-started.html">Guide</HelpLink> · <HelpLink path="/manual/">Manual</HelpLink> ·
    <HelpLink path="/docs">HTTP API</HelpLink>
  </p>
  <div class="who">
    {#if session.user}
      <span class="name">{session.user}</span>
      <span class="small dim">
        {session.roles.join(", ") || "no role"}
        {#if session.expiresMs}· login expires in {span(session.expiresMs - ticking.now)}{/if}
      </span>
      <button type="button" class="small" onclick={() => dialog.open(ChangePassword, {})}>Change password…</button>
      <button type="button" class="small" onclick={() => session.logout()}>Log out</button>
    {:else if session.isKnown && !session.isOn}
      <span class="small dim">Authentication is disabled.</span>
    {/if}
  </div>
</nav>

{#snippet entries(members: Panel[])}
  {#each members as { name, title } (name)}
    {@const findings = name === "overview" ? health.findings : health.on(name)}
    <li>
      <a
        href={href(name)}
        aria-current={name === place.panel ? "page" : undefined}
        aria-describedby={findings.length ? `issues-${name}` : undefined}
        onclick={close}>{title}</a
      >
      {#if findings.length}
        <span class="badge {toneOf(findings)}" id="issues-{name}" data-issues={name}>
          {findings.length}<span class="visually-hidden">{findings.length === 1 ? " issue" : " issues"}</span>
        </span>
      {/if}
    </li>
  {/each}
{/snippet}

<style>
  nav {
    position: fixed;
    inset: 0 auto 0 0;
    z-index: 5;
    display: flex;
    flex-direction: column;
    gap: 8px;
    width: var(--nav-width);
    padding: 12px 10px 4px;
    overflow-y: auto;
    border-right: 1px solid var(--line);
    background: var(--bg);
  }

  .brand {
    padding: 4px 8px;
  }

  .group {
    padding: 0 8px;
    color: var(--fg-2);
    font-size: 11px;
    font-weight: 600;
    letter-spacing: 0.04em;
    text-transform: uppercase;
  }

  button.group {
    display: flex;
    justify-content: space-between;
    width: 100%;
    border: 0;
  }

  li {
    position: relative;
  }

  li a {
    padding-block: 3px;
  }

  .badge {
    position: absolute;
    top: 4px;
    right: 6px;
    min-width: 20px;
    padding: 0 6px;
    border-radius: 9px;
    background: var(--warn);
    color: var(--surface);
    font-size: 11px;
    font-weight: 650;
    line-height: 18px;
    text-align: center;
    pointer-events: none;
  }

  .badge.bad {
    background: var(--bad);
  }

  [aria-current] {
    font-weight: 600;
  }

  .help {
    margin-top: auto;
    padding: 0 8px;
  }

  .who {
    display: grid;
    gap: 4px;
    justify-items: start;
    padding: 0 8px 8px;
  }

  .veil {
    display: none;
  }

  @media (max-width: 820px) {
    nav {
      width: 240px;
      visibility: hidden;
      transform: translateX(-100%);
      transition:
        transform 0.15s,
        visibility 0.15s;
      background: var(--surface);
    }

    li a {
      padding-block: 6px;
    }

    .badge {
      top: 7px;
    }

    nav.open {
      visibility: visible;
      transform: none;
      transition-property: transform; /* Only a visible menu can take the focus. */
    }

    .veil {
      position: fixed;
      inset: 0;
      z-index: 4;
      display: block;
      border: 0;
      border-radius: 0;
      background: rgb(0 0 0 / 45%);
    }
  }
</style>
