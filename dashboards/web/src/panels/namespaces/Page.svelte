<script lang="ts">
  import type { NamespaceInfo, Usage as Used } from "coordinator-sdk/protocol";

  import { EXAMPLE } from "../../lib/example";
  import { plural } from "../../lib/format";
  import { health } from "../../state/health.svelte";
  import { place } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import Card from "../../ui/Card.svelte";
  import Detail from "../../ui/Detail.svelte";
  import Listing from "../../ui/Listing.svelte";
  import Table from "../../ui/Table.svelte";
  import type { Column } from "../../ui/table";
  import { usageColumns } from "./quota";
  import Usage from "./Usage.svelte";

  const answer = read("namespaces.list", undefined, { everyMs: 3_000 });
  const quotas = read("quotas.usage", () => ({ namespace: "" }), { everyMs: 3_000 });
  const namespaces = $derived(answer.value?.namespaces ?? []);
  const prefixes = $derived(
    (quotas.value?.prefixes ?? [])
      .filter(({ max_bytes, max_objects }) => max_bytes || max_objects)
      .map((usage) => ({ usage })),
  );

  const COLUMNS: Column<NamespaceInfo>[] = [
    ...usageColumns<NamespaceInfo>(),
    {
      title: "State",
      width: 135,
      value: ({ is_removing }) => (is_removing ? "being deleted" : "active"),
      tone: ({ is_removing }) => (is_removing ? "warn" : "dim"),
      isOptional: true,
    },
  ];
  const PREFIX_COLUMNS: Column<{ usage: Used }>[] = [
    { title: "Prefix", kind: "name", value: ({ usage }) => usage.prefix },
    // A prefix has no detail page, so it needs all columns.
    ...usageColumns().map((column) => ({ ...column, isOptional: false })),
  ];
</script>

<Listing
  domain="namespaces"
  of={answer}
  items={namespaces}
  columns={COLUMNS}
  noun="namespace"
  about="{plural(namespaces.length, 'namespace')}."
  none="No namespaces have data or a quota"
  isOfCluster
  command="coordctl namespace add {EXAMPLE} --max-bytes 100MiB"
>
  {#snippet detail({ name, usage, prefix, roles, is_removing })}
    <Detail domain="namespaces" {name}>
      {#snippet summary()}
        {#if is_removing}<strong class="warn">This namespace is being deleted.</strong>{/if}
        {#if prefix}Key prefix: <span class="name">{prefix}</span>.{/if}
        {#if roles.length}Roles: <span class="name">{roles.join(", ")}</span>.{/if}
      {/snippet}
      <Card title="Usage"><Usage {usage} {name} /></Card>
    </Detail>
  {/snippet}
</Listing>
{#if prefixes.length && !place.name}
  <Card title="Key prefix quotas">
    <Table
      items={prefixes}
      columns={PREFIX_COLUMNS}
      keyOf={({ usage }) => usage.prefix}
      problems={({ usage }) =>
        health.findings.filter(({ kind, name }) => kind === "prefix_near_quota" && name === usage.prefix)}
      label="Key prefix quotas"
      noun="prefix"
    />
  </Card>
{/if}
