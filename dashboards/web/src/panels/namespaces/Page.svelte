<script lang="ts">
  import { plural } from "../../lib/format";
  import { read } from "../../state/resource.svelte";
  import Card from "../../ui/Card.svelte";
  import Cards from "../../ui/Cards.svelte";
  import Usage from "./Usage.svelte";

  const answer = read("namespaces.list", undefined, { everyMs: 3_000 });
  const quotas = read("quotas.usage", () => ({ namespace: "" }), { everyMs: 3_000 });
  const namespaces = $derived(answer.value?.namespaces ?? []);
  const prefixes = $derived(
    (quotas.value?.prefixes ?? []).filter(({ max_bytes, max_objects }) => max_bytes || max_objects),
  );
</script>

<Cards
  title="Namespaces"
  of={answer}
  items={namespaces}
  noun="namespace"
  about="{plural(namespaces.length, 'namespace')}, with what each stores and may store."
  none="No namespace has records or a quota"
  isOfCluster
  command="coordctl namespace add shop --max-bytes 100MiB"
>
  {#snippet card({ name, usage, prefix, roles, is_removing })}
    <Card title={name}>
      {#snippet aside()}
        {#if is_removing}<strong class="warn">being removed</strong>{/if}
        {#if prefix}<span class="fact">keys under <span class="mono">{prefix}</span></span>{/if}
        {#if roles?.length}<span class="fact">roles: {roles.join(", ")}</span>{/if}
      {/snippet}
      <Usage {usage} {name} />
    </Card>
  {/snippet}
</Cards>
{#each prefixes as usage (usage.prefix)}
  <Card title="Keys under {usage.prefix}"><Usage {usage} name={usage.prefix ?? ""} /></Card>
{/each}

<style>
  .fact {
    overflow-wrap: anywhere;
  }
</style>
