<!-- The login form, or a logout that has not succeeded yet. The route is kept. -->
<script lang="ts">
  import { modal } from "../lib/modal";
  import { Attempt } from "../state/attempt.svelte";
  import { cluster } from "../state/cluster.svelte";
  import { session } from "../state/session.svelte";
  import Field from "../ui/Field.svelte";

  let user = $state("");
  let password = $state("");
  const attempt = new Attempt();

  async function submit(event: SubmitEvent): Promise<void> {
    event.preventDefault();
    await attempt.run(() => session.login(user, password));
    password = "";
  }
</script>

<!-- A browser may close the dialog at a repeated Escape, even if that is canceled. -->
<dialog
  {@attach modal}
  aria-labelledby="login-title"
  oncancel={(event) => event.preventDefault()}
  onclose={(event) => modal(event.currentTarget)}
>
  {#if session.isLoggingOut}
    <form onsubmit={(event) => (event.preventDefault(), session.logout())}>
      <h2 id="login-title">{session.logoutProblem ? "The logout failed" : "Logging out…"}</h2>
      {#if session.logoutProblem}
        <p class="bad" role="alert">Your login could not be revoked, and is still valid: {session.logoutProblem}</p>
        <p>The dashboard shows no data, and retries every few seconds until the logout succeeds.</p>
        <button type="submit" class="primary">Log out (retry)</button>
      {/if}
    </form>
  {:else}
    <form onsubmit={submit}>
      <h2 id="login-title">Log in to {location.host}</h2>
      {#if cluster.hasLoginEnded}
        <p data-fact="login-ended">Your login has ended, for example because the password was changed.</p>
      {/if}
      <Field autocomplete="username" autocapitalize="none" required bind:value={user}>User</Field>
      <Field type="password" autocomplete="current-password" required bind:value={password}>Password</Field>
      {#if attempt.problem}<p class="bad" role="alert">{attempt.problem}</p>{/if}
      <button type="submit" class="primary" disabled={attempt.isBusy}>
        {attempt.isBusy ? "Logging in…" : "Log in"}
      </button>
    </form>
  {/if}
</dialog>

<style>
  dialog {
    width: min(360px, calc(100vw - 32px));
    padding: 24px;
  }

  dialog::backdrop {
    background: color-mix(in srgb, var(--bg) 70%, transparent);
    backdrop-filter: blur(2px);
  }

  form {
    display: grid;
    gap: 8px;
  }

  h2 {
    margin-bottom: 6px;
    font-size: 16px;
  }

  button {
    justify-content: center;
    margin-top: 8px;
  }
</style>
