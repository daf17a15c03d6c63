<script lang="ts">
  import { Attempt } from "../../state/attempt.svelte";
  import { cluster } from "../../state/cluster.svelte";
  import { href, place } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import Card from "../../ui/Card.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Field from "../../ui/Field.svelte";
  import Head from "../../ui/Head.svelte";
  import Loaded from "../../ui/Loaded.svelte";
  import ApiKeys from "./ApiKeys.svelte";

  let { name }: { name: string } = $props();
  const uid = $props.id();

  const user = read("users.get", () => ({ user: name }), { everyMs: 3_000 });
  const roles = read("roles.list", undefined, { everyMs: 10_000 });
  let dialog = $state<"" | "delete" | "password">("");
  let password = $state("");
  let revoked = $state("");
  let granted = $state("");
  const attempt = new Attempt();
  const may = $derived(session.mayChange("auth:admin"));
  const others = $derived(
    (roles.value?.roles ?? []).filter((role) => !user.value?.roles.includes(role)),
  );

  async function change(done: Promise<unknown>): Promise<void> {
    await attempt.run(() => done);
    user.reload();
  }
</script>

<p><a href={place.listHref}>← Access</a></p>
<Head title={name} isName>
  {#snippet summary()}
    {user.value?.no_password ? "This user has no password and logs in with a certificate or an API key." : "User"}
  {/snippet}
  {#snippet actions()}
    {#if may && user.value}
      <button type="button" onclick={() => (dialog = "password")}>Change password…</button>
      <button type="button" class="danger" onclick={() => (dialog = "delete")}>Delete…</button>
    {/if}
  {/snippet}
</Head>
<Card title="Roles">
  {#if attempt.problem}<p class="bad" role="alert">{attempt.problem}</p>{/if}
  <Loaded of={user}>
    {#snippet children(info)}
      <ul>
        {#each info.roles as role (role)}
          <li class="row between">
            <a class="name" href={href("access", ["role", role])}>{role}</a>
            {#if may}
              <button type="button" class="small" onclick={() => (revoked = role)}>
                Revoke…<span class="visually-hidden"> {role}</span>
              </button>
            {/if}
          </li>
        {:else}
          <li class="dim">This user has no roles, and therefore no permissions.</li>
        {/each}
      </ul>
      {#if may && others.length}
        <div class="row">
          <label for="{uid}-role">Grant a role</label>
          <select id="{uid}-role" bind:value={granted}>
            <option value="">Select a role</option>
            {#each others as role (role)}<option value={role}>{role}</option>{/each}
          </select>
          <button
            type="button"
            disabled={!granted}
            onclick={() => change(cluster.client.call("users.grant_role", { user: name, role: granted })).then(() => (granted = ""))}
            >Grant</button
          >
        </div>
      {/if}
      {#if info.certificate_names.length}
        <p class="small dim">Certificate names: <span class="name">{info.certificate_names.join(", ")}</span></p>
      {/if}
    {/snippet}
  </Loaded>
</Card>
<ApiKeys user={name} />
{#if dialog === "delete"}
  <Confirm
    title="Delete the user {name}?"
    verb="Delete user"
    {name}
    act={async (client) => {
      await client.call("users.delete", { user: name });
      place.go("access");
    }}
    close={() => (dialog = "")}
  >
    <p>
      The user's password, tokens and API keys will stop working immediately, and the user's open streams will
      be closed. Anything that the user holds will be released when the user's sessions expire.
    </p>
  </Confirm>
{:else if dialog === "password"}
  <Confirm
    title="Change the password for {name}"
    verb="Change password"
    isDanger={false}
    isReady={password !== ""}
    act={async (client) => {
      await client.call("users.change_password", { user: name, password });
      password = "";
    }}
    close={() => (dialog = "")}
  >
    <p>The user's existing tokens will stop working.</p>
    <Field type="password" autocomplete="new-password" bind:value={password}>New password</Field>
  </Confirm>
{:else if revoked}
  <Confirm
    title="Revoke the role {revoked} from {name}?"
    verb="Revoke role"
    act={(client) => client.call("users.revoke_role", { user: name, role: revoked }).then(() => user.reload())}
    close={() => (revoked = "")}
  >
    <p>The user will lose this role immediately. Streams that depend on its permissions will be closed.</p>
  </Confirm>
{/if}

<style>
  ul {
    display: grid;
    gap: 6px;
    margin: 0 0 12px;
  }

  select {
    width: auto;
  }
</style>
