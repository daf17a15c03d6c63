<script lang="ts">
  import { count, plural } from "../../lib/format";
  import { href, place } from "../../state/place.svelte";
  import { read } from "../../state/resource.svelte";
  import Card from "../../ui/Card.svelte";
  import Filter from "../../ui/Filter.svelte";
  import Head from "../../ui/Head.svelte";
  import List from "../../ui/List.svelte";
  import Statuses from "../../ui/Statuses.svelte";
  import { trouble } from "../../ui/statuses";
  import StatusFilter from "./StatusFilter.svelte";

  const answer = read("services.list");
  const status = $derived(place.filters.get("status") ?? "");
  const services = $derived(answer.value?.services ?? []);
  const shown = $derived(
    services
      .filter(({ service, statuses }) => service.includes(place.wanted) && (!status || statuses[status]))
      .toSorted((a, b) => trouble(b) - trouble(a) || (a.service < b.service ? -1 : 1)),
  );
  const instances = $derived(services.reduce((sum, service) => sum + service.instances, 0));
</script>

<Head title="Services">
  {#snippet summary()}
    {#if answer.value}
      {plural(services.length, "service")} with {plural(instances, "instance")} in all.
    {/if}
  {/snippet}
  {#snippet actions()}
    <StatusFilter />
    <Filter label="Filter services by name" />
  {/snippet}
</Head>

<Card>
  <List
    of={answer}
    total={services.length}
    items={shown}
    keyOf={({ service }) => service}
    href={({ service }) => href("services", [service])}
    label="Services"
    noun="service"
    none="No instance is registered in this namespace."
    command="coordctl service register orders 10.0.0.5:8080"
    rowHeight={44}
    maxHeight={720}
    columns="minmax(0, 300px) minmax(0, 1fr) 90px"
    narrow="minmax(0, 1fr) auto"
  >
    {#snippet row({ service, statuses, instances })}
      <strong class="name cut">{service}</strong>
      <Statuses {statuses} total={instances} />
      <span class="number wide">
        {count((statuses["passing"] ?? 0) + (statuses["warning"] ?? 0))}/{count(instances)}
        <span class="visually-hidden">instances take traffic</span>
      </span>
    {/snippet}
  </List>
</Card>
