<!-- One service: its instances, unhealthy ones first. -->
<script lang="ts">
  import type { Instance } from "coordinator-sdk/protocol";

  import { count, plural } from "../../lib/format";
  import { dialog } from "../../state/dialog.svelte";
  import { place } from "../../state/place.svelte";
  import { hideResolvedOutages } from "../../state/resolved";
  import { read } from "../../state/resource.svelte";
  import { session } from "../../state/session.svelte";
  import { moment } from "../../state/times.svelte";
  import { followVanished, lossOf } from "../../state/vanished.svelte";
  import Card from "../../ui/Card.svelte";
  import Detail from "../../ui/Detail.svelte";
  import Fields from "../../ui/Fields.svelte";
  import Filter from "../../ui/Filter.svelte";
  import FirstPage from "../../ui/FirstPage.svelte";
  import ServiceHealth from "../../ui/ServiceHealth.svelte";
  import SessionLink from "../../ui/SessionLink.svelte";
  import { SIGNS } from "../../ui/statuses";
  import Actions from "./Actions.svelte";
  import History from "./History.svelte";
  import Instances from "./Instances.svelte";
  import { instancesOf } from "./live-instances.svelte";
  import SetStatus from "./SetStatus.svelte";
  import StatusFilter from "./StatusFilter.svelte";

  let { name }: { name: string } = $props();

  const REASONS_SHOWN = 5;

  // svelte-ignore state_referenced_locally -- another service is another component
  const { instances, total } = instancesOf(name);

  const all = $derived(instances.value?.ordered ?? []);
  /** The instances that are not loaded, all of which are passing. */
  const unloaded = $derived(instances.value ? Math.max(0, (total() ?? 0) - all.length) : 0);
  const statuses = $derived.by(() => {
    const loaded = instances.value?.statuses ?? {};
    return { ...loaded, passing: (loaded["passing"] ?? 0) + unloaded };
  });
  const reasons = $derived(instances.value?.reasons ?? []);
  const chosenId = $derived(place.filters.get("instance") ?? "");
  const chosen = $derived(chosenId ? all.find(({ instance }) => instance === chosenId) : undefined);
  const operate = $derived(
    session.mayChange("service:operate", name)
      ? (instance: Instance, status: string) => dialog.open(SetStatus, { instance, status, instances: () => all })
      : undefined,
  );

  const history = read("services.history", () => ({ service: name, instances: chosenId ? [chosenId] : [] }), {
    everyMs: 3_000,
    follows: () => [all.length, all.reduce((newest, { revision }) => Math.max(newest, revision), 0)],
  });
  followVanished(() => instances.value && Number(all.length > 0));
  hideResolvedOutages((service) => (service === name ? statuses : undefined));

  function isShown([field, value]: [string, unknown]): boolean {
    const isEmpty = typeof value === "object" ? !value || !Object.keys(value).length : !value;
    return !isEmpty && !["namespace", "service", "instance", "session"].includes(field);
  }

  function reveal(element: HTMLElement): void {
    element.scrollIntoView({ block: "center" });
  }
</script>

<Detail domain="services" {name}>
  {#snippet summary()}
    {#if instances.value}
      <ServiceHealth service={{ service: name, statuses, instances: all.length + unloaded, loss: lossOf("services", name) }} />
      {#if unloaded}<FirstPage />{/if}
    {/if}
  {/snippet}
  {#snippet actions()}
    <StatusFilter />
    <Filter label="Filter instances" />
  {/snippet}
  {#if reasons.length}
    <Card title="Status reasons">
      <ul class="divided" data-fact="reasons">
        {#each reasons.slice(0, REASONS_SHOWN) as { status, reason, count: number, examples } (`${status} ${reason}`)}
          <li>
            <strong class={status}><span aria-hidden="true">{SIGNS[status] ?? "?"}</span> {reason}</strong>
            <span class="small dim">
              {status}: {examples.join(", ")}
              {#if number > examples.length}and {count(number - examples.length)} more{/if}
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
    {#key chosen.instance}
      <Card title={chosen.instance}>
        {#snippet aside()}
          {#if operate}<Actions instance={chosen} {operate} />{/if}
          <button type="button" class="small" onclick={() => place.filter("instance", "")}>Close</button>
        {/snippet}
        <dl data-fact="instance" {@attach reveal}>
          {#each Object.entries(chosen).filter(isShown) as [field, value] (field)}
            <dt class="dim small">{field.replace(/_ms$/, "").replaceAll("_", " ")}</dt>
            <dd class="name">
              {#if field.endsWith("_ms") && typeof value === "number"}{moment(value)}
              {:else if typeof value === "object"}{#if field === "metadata"}{JSON.stringify(value)}{:else}<Fields of={value} />{/if}
              {:else}{value}{/if}
            </dd>
          {/each}
          <dt class="dim small">session</dt>
          <dd class="name">
            {#if /^0+$/.test(chosen.session)}none (permanent registration)
            {:else}<SessionLink id={chosen.session} text={chosen.session} />{/if}
          </dd>
        </dl>
      </Card>
    {/key}
  {/if}
  <Card title="Instances"><Instances service={name} of={instances} {operate} /></Card>
  {#if !place.isPast}
    <Card title={chosenId ? `Status history for ${chosenId}` : "Status history"}>
      {#snippet aside()}
        {#if chosenId}
          <button type="button" class="small" onclick={() => place.filter("instance", "")}>Show all instances</button>
        {/if}
      {/snippet}
      <History of={history} />
    </Card>
  {/if}
</Detail>

<style>
  li {
    display: grid;
    padding: 6px 0;
  }

  dl {
    display: grid;
    grid-template-columns: minmax(90px, auto) minmax(0, 1fr);
    gap: 4px 16px;
  }

  dt::first-letter {
    text-transform: uppercase;
  }
</style>
