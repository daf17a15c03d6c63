<script lang="ts">
  import { allowedPanels } from "../state/panels";
  import { href, place } from "../state/place.svelte";
  import { session } from "../state/session.svelte";
  import { span } from "../lib/format";
  import { ticking } from "../state/ticking.svelte";
  import ChangePassword from "./ChangePassword.svelte";

  let { isOpen, close }: { isOpen: boolean; close: () => void } = $props();
  let isChangingPassword = $state(false);
</script>

<svelte:window onkeydown={(event) => isOpen && event.key === "Escape" && close()} />

{#if isOpen}<button type="button" class="veil" aria-label="Close the menu" onclick={close}></button>{/if}
<nav aria-label="Pages" class:open={isOpen}>
  <a class="brand" href={href("overview")}>
    <svg viewBox="0 0 32 32" width="22" height="22" aria-hidden="true">
      <path d="M16 5 27 16 16 27 5 16Z" fill="none" stroke="currentColor" stroke-width="2.5" />
      <path d="M16 11 21 16 16 21 11 16Z" fill="currentColor" />
    </svg>
    coordinator
  </a>
  <ul class="menu">
    {#each allowedPanels() as panel (panel.name)}
      <li>
        <a
          href={href(panel.name)}
          aria-current={panel.name === place.panel ? "page" : undefined}
          onclick={close}>{panel.title}</a
        >
      </li>
    {/each}
  </ul>
  <p class="help small"><a href="/manual/">Manual</a> · <a href="/docs">HTTP API</a></p>
  <div class="who">
    {#if session.user}
      <span class="name">{session.user}</span>
      <span class="small dim">
        {session.roles.join(", ") || "no role"}
        {#if session.expiresMs}· for {span(session.expiresMs - ticking.now)}{/if}
      </span>
      <button type="button" class="small" onclick={() => (isChangingPassword = true)}>My password</button>
      <button type="button" class="small" onclick={() => session.logout()}>Log out</button>
    {:else if session.isKnown && !session.isOn}
      <span class="small dim">Authentication is off: whoever reaches this page may do anything.</span>
    {/if}
  </div>
</nav>
{#if isChangingPassword}<ChangePassword close={() => (isChangingPassword = false)} />{/if}

<style>
  nav {
    position: fixed;
    inset: 0 auto 0 0;
    z-index: 5;
    display: flex;
    flex-direction: column;
    gap: 10px;
    width: var(--nav-width);
    padding: 14px 10px;
    overflow-y: auto;
    border-right: 1px solid var(--line);
    background: var(--bg);
  }

  .brand {
    display: flex;
    align-items: center;
    gap: 8px;
    padding: 4px 8px;
    color: var(--accent);
    font-weight: 600;
    text-decoration: none;
  }

  ul {
    display: grid;
    gap: 1px;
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
    padding: 8px;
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

    nav.open {
      visibility: visible;
      transform: none;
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
