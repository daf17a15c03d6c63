<script lang="ts">
  import { untrack } from "svelte";
  import { MediaQuery } from "svelte/reactivity";

  import { plural } from "../lib/format";
  import { cluster } from "../state/cluster.svelte";
  import { health } from "../state/health.svelte";
  import { panelOf, prefetch, type Panel } from "../state/panels";
  import { place } from "../state/place.svelte";
  import { session } from "../state/session.svelte";
  import Contained from "../ui/Contained.svelte";
  import Actions from "./Actions.svelte";
  import { keyboard } from "./keyboard.svelte";
  import Login from "./Login.svelte";
  import Navigation from "./Navigation.svelte";
  import Notices from "./Notices.svelte";
  import Palette from "./Palette.svelte";
  import Shortcuts from "./Shortcuts.svelte";
  import TopBar from "./TopBar.svelte";
  import Travel from "./Travel.svelte";
  import WholeText from "./WholeText.svelte";

  const panel = $derived(panelOf(place.panel));
  /** The selected item, if the panel has a page for single items. */
  const item = $derived((panel?.loadItem && place.name) || "");
  const page = $derived(panel && load(panel, item));
  const isShown = $derived(cluster.epoch > 0 && cluster.connection !== "login");
  let main: HTMLElement | undefined = $state();
  let isMenuOpen = $state(false);
  const isNarrow = new MediaQuery("max-width: 820px");
  /** Whether the menu lies over the page, which must then be out of the keyboard's reach. */
  const isCovered = $derived(isMenuOpen && isNarrow.current);
  let shownPanel = "";

  const PREFETCH_MS = 500;

  /** Load a page together with its item's name, so that the old page never gets the new page's name. */
  async function load(panel: Panel, item: string) {
    const loaded = await (item && panel.loadItem ? panel.loadItem() : panel.loadPage());
    return { Page: loaded.default, name: item || panel.name };
  }

  $effect(() => {
    if (cluster.epoch > 0) untrack(() => void session.refresh());
    if (cluster.epoch === 1) setTimeout(() => prefetch().catch(() => undefined), PREFETCH_MS);
  });

  const hasLeader = $derived(cluster.leaderlessMs === 0);
  $effect(() => {
    void [cluster.epoch, hasLeader];
    untrack(() => void health.refresh());
  });

  /** What is wrong, in the few characters that a tab has room for; empty if nothing is. */
  function alarm(): string {
    if (cluster.isSilent) return "Disconnected";
    if (cluster.connection === "login") return "";
    if (!hasLeader) return "Outage";
    const issues = health.findings.length || health.vanished("services").length + health.vanished("elections").length;
    return issues ? plural(issues, "issue") : "";
  }

  $effect(() => {
    // In a key's URL, the name follows its encoding.
    const name = place.panel === "keys" ? place.name.replace(/^key\//, "") : place.name;
    document.title = [alarm(), name, panel?.title ?? "Not found", "Coordinator"].filter(Boolean).join(" – ");
  });

  $effect(() => {
    isMenuOpen = false;
    // Scroll a new page to its top and focus it; on the first load the browser does that.
    if (shownPanel && shownPanel !== place.panel) {
      main?.focus();
      scrollTo(0, 0);
    }
    shownPanel = place.panel;
  });
</script>

<svelte:window onkeydown={keyboard.press} />

<a class="skip" href="#content" inert={isCovered} onclick={(event) => (event.preventDefault(), main?.focus())}>
  Skip to content
</a>
{#key cluster.visit}
  <Navigation isOpen={isCovered} close={() => (isMenuOpen = false)} />
  <div class="beside" class:stale={cluster.isSilent} inert={isCovered}>
    <TopBar openMenu={() => (isMenuOpen = true)} />
    <Contained><Notices /></Contained>
    <main id="content" tabindex="-1" data-panel={place.panel} bind:this={main}>
      {#if cluster.connection === "connecting"}
        <p class="dim">
          {cluster.reason ? `No member is reachable (${cluster.reason}). Retrying…` : "Connecting…"}
        </p>
      {:else if isShown && panel}
        <Travel {panel} />
        {#await page}
          <p class="visually-hidden">Loading</p>
        {:then shown}
          {#if shown}{#key shown}<Contained><shown.Page name={shown.name} /></Contained>{/key}{/if}
        {:catch}
          <p role="alert">
            This page could not be loaded. The dashboard may have been upgraded since you opened it.
            <button type="button" onclick={() => location.reload()}>Reload</button>
          </p>
        {/await}
      {:else if isShown}
        <p>The page <code>{place.panel}</code> does not exist.</p>
      {/if}
    </main>
  </div>
  <WholeText />
  <Actions />
{/key}
{#if cluster.connection === "login"}
  {#key session.isLoggingOut}<Login />{/key}
{:else if keyboard.open === "palette"}
  {#key cluster.visit}<Palette />{/key}
{:else if keyboard.open === "sheet"}
  <Shortcuts />
{/if}

<style>
  .skip {
    position: fixed;
    top: -60px;
    left: 8px;
    z-index: 10;
    padding: 8px 12px;
    border-radius: 6px;
    background: var(--accent);
    color: var(--on-accent);
  }

  .skip:focus {
    top: 8px;
  }

  .beside {
    margin-left: var(--nav-width);
  }

  main {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 16px;
    max-width: 1480px;
    padding: 20px 24px 48px;
  }

  /* The data is stale, by an unknown amount. */
  .stale main {
    filter: grayscale(0.85);
  }

  main:focus {
    outline: none;
  }

  @media (max-width: 820px) {
    .beside {
      margin-left: 0;
    }

    main {
      padding: 16px 12px 48px;
    }
  }
</style>
