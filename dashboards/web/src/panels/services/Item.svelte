<!-- One service: its instances, the ones in trouble first. -->
<script lang="ts">
  import type { Instance } from "coordinator-sdk/protocol";

  import { count, moment, plural } from "../../lib/format";
  import { href, place } from "../../state/place.svelte";
  import { session } from "../../state/session.svelte";
  import Card from "../../ui/Card.svelte";
  import Filter from "../../ui/Filter.svelte";
  import Head from "../../ui/Head.svelte";
  import List from "../../ui/List.svelte";
  import Statuses from "../../ui/Statuses.svelte";
  import { SIGNS, STATUSES } from "../../ui/statuses";
  import { instancesOf } from "./instances.svelte";
  import Line from "./Line.svelte";
  import SetStatus from "./SetStatus.svelte";
  import StatusFilter from "./StatusFilter.svelte";

  let { name }: { name: string } = $props();

  const REASONS_SHOWN = 5;
  const NAMES_SHOWN = 8;

  // svelte-ignore state_referenced_locally -- another service is another component
  const instances = instancesOf(name);
  let operated = $state.raw<{ instance: Instance; status: string } | null>(null);

  const all = $derived(instances.value ?? []);
  const status = $derived(place.filters.get("status") ?? "");
  const shown = $derived(
    all
      .filter((instance) => (!status || instance.status === status) && fits(instance))
      .toSorted((a, b) => rank(a) - rank(b) || (a.instance < b.instance ? -1 : 1)),
  );
  const statuses = $derived.by(() => {
    const counts: Record<string, number> = {};
    for (const { status } of all) counts[status] = (counts[status] ?? 0) + 1;
    return counts;
  });
  /** The reasons for unhealthy statuses, as sentences: each once, the most frequent first. */
  const reasons = $derived.by(() => {
    const found = new Map<string, { status: string; reason: string; instances: string[] }>();
    for (const { status, status_reason: reason, instance } of all) {
      if (!reason) continue;
      const key = `${status} ${reason}`;
      const known = found.get(key) ?? { status, reason, instances: [] };
      known.instances.push(instance);
      found.set(key, known);
    }
    return [...found.values()].sort((a, b) => b.instances.length - a.instances.length);
  });
  const chosen = $derived(all.find(({ instance }) => instance === place.filters.get("instance")));
  const mayOperate = $derived(session.mayChange("service:operate", name));

  function isTold([field, value]: [string, unknown]): boolean {
    const isEmpty = typeof value === "object" ? !value || !Object.keys(value).length : !value;
    return !isEmpty && !["namespace", "service", "instance"].includes(field);
  }

  /** Sort key: unknown statuses first, then from worst to best. */
  function rank({ status }: Instance): number {
    return Math.max(0, STATUSES.findIndex((name) => name === status));
  }

  function fits({ instance, address, zone, version, status_reason, tags }: Instance): boolean {
    const words = [instance, address, zone, version, status_reason, ...tags];
    return words.some((word) => word.includes(place.wanted));
  }
</script>

<p><a href={href("services")}>← All services</a></p>
<Head title={name} isName>
  {#snippet summary()}
    {#if instances.value}
      {plural(all.length, "instance")}{#if all.length}: <Statuses {statuses} total={Infinity} />{:else}.{/if}
    {/if}
  {/snippet}
  {#snippet actions()}
    <StatusFilter />
    <Filter label="Filter instances by id, address, zone, version or tag" />
  {/snippet}
</Head>

{#if reasons.length}
  <Card title="Why">
    <ul class="divided" data-fact="reasons">
      {#each reasons.slice(0, REASONS_SHOWN) as { status, reason, instances } (`${status} ${reason}`)}
        <li>
          <strong class={status}><span aria-hidden="true">{SIGNS[status] ?? "?"}</span> {reason}</strong>
          <span class="small dim">
            {status}: {instances.slice(0, NAMES_SHOWN).join(", ")}
            {#if instances.length > NAMES_SHOWN}and {count(instances.length - NAMES_SHOWN)} more{/if}
          </span>
        </li>
      {/each}
    </ul>
    {#if reasons.length > REASONS_SHOWN}
      <p class="small dim">and {plural(reasons.length - REASONS_SHOWN, "other reason")}</p>
    {/if}
  </Card>
{/if}
{#if chosen}
  <Card title={chosen.instance}>
    {#snippet aside()}
      <button type="button" class="small" onclick={() => place.filter("instance", "")}>Close</button>
    {/snippet}
    <dl data-fact="instance">
      {#each Object.entries(chosen).filter(isTold) as [field, value] (field)}
        <dt class="dim small">{field.replace(/_ms$/, "").replaceAll("_", " ")}</dt>
        <dd class="name">
          {#if field.endsWith("_ms") && typeof value === "number"}{moment(value)}
          {:else if typeof value === "object"}{JSON.stringify(value)}
          {:else}{value}{/if}
        </dd>
      {/each}
    </dl>
  </Card>
{/if}
<Card>
  <List
    of={instances}
    total={all.length}
    items={shown}
    keyOf={({ instance }) => instance}
    label="Instances of {name}"
    noun="instance"
    none="No instance of this service is registered{place.isPast ? ' at this revision' : ''}."
    command="coordctl service register {name} 10.0.0.5:8080"
    rowHeight={64}
    maxHeight={720}
    columns="130px minmax(0, 1.2fr) minmax(0, 1fr) minmax(0, 0.8fr) minmax(0, 1fr) auto"
    narrow="96px minmax(0, 1fr) auto"
    isBroad
  >
    {#snippet row(instance)}
      <Line {instance} operate={mayOperate ? (status) => (operated = { instance, status }) : undefined} />
    {/snippet}
  </List>
</Card>
{#if operated}
  <SetStatus
    instance={operated.instance}
    status={operated.status}
    close={() => (operated = null)}
  />
{/if}

<style>
  li {
    display: grid;
    padding: 6px 0;
  }

  dl {
    display: grid;
    grid-template-columns: minmax(90px, auto) minmax(0, 1fr);
    gap: 4px 16px;
    margin: 0;
  }

  dd {
    margin: 0;
  }
</style>
