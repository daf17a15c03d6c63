<script lang="ts">
  import { Change, requireEffect } from "../../state/change.svelte";
  import { cluster } from "../../state/cluster.svelte";
  import { dialog } from "../../state/dialog.svelte";
  import { href, place } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import { ask } from "../../ui/ask";
  import Card from "../../ui/Card.svelte";
  import Head from "../../ui/Head.svelte";
  import Loaded from "../../ui/Loaded.svelte";
  import ApiKeys from "./ApiKeys.svelte";
  import Password from "./Password.svelte";

  let { name }: { name: string } = $props();
  const uid = $props.id();

  const user = read("users.get", () => ({ user: name }), { everyMs: 3_000 });
  const roles = read("roles.list", undefined, { everyMs: 10_000 });
  let granted = $state("");
  const change = new Change();
  /** While authentication is on, the cluster keeps the user root and its role. */
  const isProtected = $derived(name === "root" && session.isOn);
  const may = $derived(session.mayChange("auth:admin"));
  const others = $derived(
    (roles.value?.roles ?? []).filter((role) => !user.value?.roles.includes(role)),
  );

  function offer(role: string): void {
    if (role !== "root") return void change.make(() => grant(role));
    ask({
      title: `Grant the role root to ${name}?`,
      verb: "Grant root",
      name,
      text: "The user will have full access to all data, and will be able to change every user and role.",
      act: () => grant(role),
    });
  }

  async function grant(role: string): Promise<string> {
    const request = { user: name, role };
    const { roles } = await cluster.client.call("users.get", { user: name });
    requireEffect(!roles.includes(request.role), `${name} already has the role ${request.role}`);
    await cluster.client.call("users.grant_role", request);
    granted = "";
    user.reload();
    return `The user ${request.user} was granted the role ${request.role}.`;
  }

  function revoke(role: string): void {
    ask({
      title: `Revoke the role ${role} from ${name}?`,
      verb: "Revoke role",
      text: "The user will lose this role immediately. Streams that depend on its permissions will be closed.",
      act: async (client) => {
        await client.call("users.revoke_role", { user: name, role });
        user.reload();
        return `The role ${role} was revoked from ${name}.`;
      },
    });
  }

  function changePassword(): void {
    dialog.open(Password, {
      title: `Change the password for ${name}`,
      verb: "Change password",
      text: "The user's existing tokens will stop working.",
      label: "New password",
      act: async (client, password) => {
        if (name === session.user) await session.changePassword(client, "", password);
        else await client.call("users.change_password", { user: name, password });
        return `The password of ${name} was changed.`;
      },
    });
  }

  function remove(): void {
    ask({
      title: `Delete the user ${name}?`,
      verb: "Delete user",
      name,
      text: "The user's password, tokens and API keys will stop working immediately, and the user's open streams will be closed. Anything that the user holds will be released when the user's sessions expire.",
      act: (client) => client.call("users.delete", { user: name }).then(() => `The user ${name} was deleted.`),
      after: () => place.go("access"),
    });
  }
</script>

<p><a href={place.listHref}>← Access</a></p>
<Head title={name} isName>
  {#snippet summary()}
    {user.value?.no_password ? "This user has no password and logs in with a certificate or an API key." : "User."}
    {#if isProtected}It cannot be deleted, or lose the role <code>root</code>, while authentication is on.{/if}
  {/snippet}
  {#snippet actions()}
    {#if may && user.value}
      <button type="button" onclick={changePassword}>Change password…</button>
      {#if !isProtected}<button type="button" class="danger" onclick={remove}>Delete…</button>{/if}
    {/if}
  {/snippet}
</Head>
<Card title="Roles">
  {#if change.problem}<p class="bad" role="alert">{change.problem}</p>{/if}
  <Loaded of={user}>
    {#snippet children(info)}
      <ul>
        {#each info.roles as role (role)}
          <li class="row between">
            <a class="name" href={href("access", ["role", role])}>{role}</a>
            {#if may && !(isProtected && role === "root")}
              <button type="button" class="small" onclick={() => revoke(role)}>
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
          <button type="button" disabled={!granted || change.isBusy} onclick={() => offer(granted)}>Grant</button>
        </div>
      {/if}
      {#if info.certificate_names.length}
        <p class="small dim">Certificate names: <span class="name">{info.certificate_names.join(", ")}</span></p>
      {/if}
    {/snippet}
  </Loaded>
</Card>
<ApiKeys user={name} />

<style>
  ul {
    display: grid;
    gap: 6px;
    margin: 0 0 12px;
  }
</style>
