<script lang="ts">
  import type { DomainPermission, KeyPermission } from "coordinator-sdk/protocol";

  import { dialog } from "../../state/dialog.svelte";
  import { place } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import { ask } from "../../ui/ask";
  import Card from "../../ui/Card.svelte";
  import Head from "../../ui/Head.svelte";
  import Loaded from "../../ui/Loaded.svelte";
  import type { Column } from "../../ui/table";
  import Table from "../../ui/Table.svelte";
  import Grant from "./Grant.svelte";
  import { ACCESS, rangeOf } from "../../lib/rights";

  let { name }: { name: string } = $props();

  interface Permission {
    action: string;
    namespace: string;
    target: string;
    /** Identifies it in a request. */
    right: { key?: KeyPermission; domain?: DomainPermission };
  }

  const role = read("roles.get", () => ({ role: name }), { everyMs: 3_000 });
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

  function remove(): void {
    ask({
      title: `Delete the role ${name}?`,
      verb: "Delete role",
      name,
      text: "All users will lose this role immediately. Streams that depend on its permissions will be closed.",
      act: (client) => client.call("roles.delete", { role: name }).then(() => `The role ${name} was deleted.`),
      after: () => place.go("access"),
    });
  }

  function revoke({ action, target, right }: Permission): void {
    ask({
      title: `Revoke a permission from ${name}?`,
      verb: "Revoke permission",
      text: `The role will lose “${action}” on “${target}” immediately. Streams that depend on this permission will be closed.`,
      act: async (client) => {
        await client.call("roles.revoke", { role: name, ...right });
        role.reload();
        return `The permission was revoked from ${name}.`;
      },
    });
  }
</script>

{#snippet revocation(permission: Permission)}
  {#if may}<button type="button" class="small" onclick={() => revoke(permission)}>Revoke…</button>{/if}
{/snippet}

<p><a href={place.listHref}>← Access</a></p>
<Head title={name} isName>
  {#snippet summary()}Role{isRoot ? " with full access" : ""}{/snippet}
  {#snippet actions()}
    {#if may && role.value}
      <button type="button" onclick={() => dialog.open(Grant, { role: name, done: role.reload })}>Grant permission…</button>
      <button type="button" class="danger" onclick={remove}>Delete…</button>
    {/if}
  {/snippet}
</Head>
<Card title="Permissions">
  <Loaded of={role}>
    {#if permissions.length}
      <Table items={permissions} columns={COLUMNS} label="Permissions" noun="permission" />
    {:else}
      <p class="dim">{isRoot ? "This role needs no explicit permissions." : "This role has no permissions."}</p>
    {/if}
  </Loaded>
</Card>
