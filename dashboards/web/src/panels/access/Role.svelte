<script lang="ts">
  import type { DomainPermission, KeyPermission } from "coordinator-sdk/protocol";

  import { place } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import Card from "../../ui/Card.svelte";
  import Confirm from "../../ui/Confirm.svelte";
  import Head from "../../ui/Head.svelte";
  import Loaded from "../../ui/Loaded.svelte";
  import Table from "../../ui/Table.svelte";
  import type { Column } from "../../ui/table";
  import Grant from "./Grant.svelte";
  import { ACCESS, rangeOf } from "./rights";

  let { name }: { name: string } = $props();

  interface Permission {
    action: string;
    namespace: string;
    target: string;
    /** Identifies it in a request. */
    right: { key?: KeyPermission; domain?: DomainPermission };
  }

  const role = read("roles.get", () => ({ role: name }), { everyMs: 3_000 });
  let dialog = $state<"" | "delete" | "grant">("");
  let revoked = $state.raw<Permission>();
  const isRoot = $derived(name === "root");
  const may = $derived(!isRoot && session.mayChange("auth:admin"));

  const permissions = $derived<Permission[]>([
    ...(role.value?.keys ?? []).map((key) => ({
      action: `${ACCESS[key.access]} keys`,
      namespace: "",
      target: rangeOf(key),
      right: { key },
    })),
    ...(role.value?.domains ?? []).map((domain) => ({
      action: domain.action,
      namespace: domain.namespace ?? "*",
      target: domain.name ?? "*",
      right: { domain },
    })),
  ]);

  const COLUMNS: Column<Permission>[] = [
    { title: "Permission", kind: "name", value: ({ action }) => action },
    { title: "Namespace", kind: "name", value: ({ namespace }) => namespace },
    { title: "Applies to", kind: "name", value: ({ target }) => target },
    { title: "Actions", width: 100, cell: revocation, isTitleHidden: true },
  ];
</script>

{#snippet revocation(permission: Permission)}
  {#if may}<button type="button" class="small" onclick={() => (revoked = permission)}>Revoke…</button>{/if}
{/snippet}

<p><a href={place.listHref}>← Access</a></p>
<Head title={name} isName>
  {#snippet summary()}Role{isRoot ? " with full access" : ""}{/snippet}
  {#snippet actions()}
    {#if may && role.value}
      <button type="button" onclick={() => (dialog = "grant")}>Grant permission…</button>
      <button type="button" class="danger" onclick={() => (dialog = "delete")}>Delete…</button>
    {/if}
  {/snippet}
</Head>
<Card title="Permissions">
  <Loaded of={role}>
    {#snippet children()}
      {#if permissions.length}
        <Table items={permissions} columns={COLUMNS} keyOf={(_, index) => index} label="Permissions" noun="permission" />
      {:else}
        <p class="dim">{isRoot ? "This role needs no explicit permissions." : "This role has no permissions."}</p>
      {/if}
    {/snippet}
  </Loaded>
</Card>
{#if dialog === "grant"}
  <Grant role={name} close={() => ((dialog = ""), role.reload())} />
{:else if dialog === "delete"}
  <Confirm
    title="Delete the role {name}?"
    verb="Delete role"
    {name}
    act={async (client) => {
      await client.call("roles.delete", { role: name });
      place.go("access");
    }}
    close={() => (dialog = "")}
  >
    <p>All users will lose this role immediately. Streams that depend on its permissions will be closed.</p>
  </Confirm>
{:else if revoked}
  {@const { action, target, right } = revoked}
  <Confirm
    title="Revoke a permission from {name}?"
    verb="Revoke permission"
    act={(client) => client.call("roles.revoke", { role: name, ...right }).then(() => role.reload())}
    close={() => (revoked = undefined)}
  >
    <p>
      The role will lose <code>{action}</code> on <code>{target}</code> immediately. Streams that depend on this
      permission will be closed.
    </p>
  </Confirm>
{/if}
