<!-- Every operation over HTTP, to read about and to try. -->
<script lang="ts">
  import type { RapiDocElement } from "rapidoc";

  import { logIn, loginHeader, logOut } from "../lib/login";
  import { Attempt } from "../state/attempt.svelte";
  import { isDark, look, nextTheme } from "../state/theme.svelte";

  let user = $state("");
  let password = $state("");
  const attempt = new Attempt();
  /** The user that this page is logged in as, and whether authentication is on. */
  let identity = $state<{ user: string; enabled: boolean }>();

  void refresh();

  async function refresh(): Promise<void> {
    const answer = await fetch("/v1/auth/whoami", { headers: loginHeader() }).catch(() => undefined);
    if (!answer) return;
    // An invalid token is refused.
    const current = answer.ok ? await answer.json() : { user: "", enabled: true };
    // The page may show responses that the next user must not see.
    if (identity?.user && current.user !== identity.user) location.reload();
    identity = current;
  }

  async function submit(event: SubmitEvent): Promise<void> {
    event.preventDefault();
    await attempt.run(() => logIn([location.origin], user, password).then(refresh));
    password = "";
  }

  function complete(element: HTMLElement): void {
    (element as RapiDocElement).addEventListener("before-try", ({ detail }) => {
      for (const [name, value] of Object.entries(loginHeader())) detail.request.headers.set(name, value);
    });
    // RapiDoc's filter waits for Enter; make it filter as the user types.
    element.addEventListener("input", (event) => {
      const field = event.composedPath()[0] as HTMLElement;
      if (field.id === "nav-bar-search") field.dispatchEvent(new Event("change"));
    });
  }
</script>

<!-- The login may have been made, or have ended, in another tab. -->
<svelte:document onvisibilitychange={() => document.hidden || refresh()} />
<svelte:window onstorage={refresh} />

<header class="row">
  <a class="brand" href="/">
    <svg viewBox="0 0 32 32" width="22" height="22" aria-hidden="true">
      <path d="M16 5 27 16 16 27 5 16Z" fill="none" stroke="currentColor" stroke-width="2.5" />
      <path d="M16 11 21 16 16 21 11 16Z" fill="currentColor" />
    </svg>
    coordinator
  </a>
  <span class="dim">HTTP API</span>
  <a href="/manual/">Manual</a>
  <div class="who" role="status">
    {#if identity?.user}
      Requests are sent as <strong>{identity.user}</strong>
      {#if attempt.problem}<span class="bad" role="alert">The logout failed: {attempt.problem}</span>{/if}
      <button type="button" onclick={() => attempt.run(() => logOut([location.origin]).then(refresh))}>Log out</button>
    {:else if identity?.enabled}
      <form class="row" onsubmit={submit} aria-label="Log in">
        {#if attempt.problem}<span class="bad" role="alert">{attempt.problem}</span>{/if}
        <input aria-label="User" placeholder="User" autocomplete="username" autocapitalize="none" required bind:value={user} />
        <input
          aria-label="Password"
          placeholder="Password"
          type="password"
          autocomplete="current-password"
          required
          bind:value={password}
        />
        <button type="submit" disabled={attempt.isBusy}>Log in</button>
      </form>
    {:else if identity}
      <span class="dim">Authentication is disabled, so no login is needed.</span>
    {/if}
  </div>
  <button type="button" onclick={nextTheme} aria-label="Theme: {look.theme}" title="Theme: {look.theme}">
    <span aria-hidden="true">{look.theme === "system" ? "◐" : look.theme === "light" ? "○" : "●"}</span>
  </button>
</header>
<div class="operations">
  <rapi-doc
    {@attach complete}
    spec-url="/openapi.json"
    render-style="focused"
    color-scheme={isDark() ? "dark" : "light"}
    show-header="false"
    nav-item-spacing="compact"
    nav-item-overflow="wrap"
    show-method-in-nav-bar="as-colored-text"
    show-components="false"
    allow-server-selection="false"
    allow-spec-url-load="false"
    allow-spec-file-load="false"
    fetch-credentials="same-origin"
    response-area-height="420px"
  ></rapi-doc>
</div>

<style>
  header {
    gap: 8px 16px;
    min-height: 52px;
    padding: 8px 24px;
    border-bottom: 1px solid var(--line);
    background: var(--surface);
  }

  .operations {
    flex: 1;
    min-height: 0;
  }

  .who {
    margin-left: auto;
  }

  form {
    gap: 8px;
  }

  input,
  button {
    min-height: 32px;
    padding: 0 10px;
    border: 1px solid var(--control);
    border-radius: 6px;
    background: var(--surface);
    color: var(--fg);
    font: inherit;
  }

  input {
    width: 150px;
  }

  button {
    cursor: pointer;
  }
</style>
