<!-- The services, the least healthy first; without any, how to register one. -->
<script lang="ts">
  import type { ServiceSummary } from "coordinator-sdk/protocol";

  import { count } from "../../lib/format";
  import { place } from "../../state/place.svelte";
  import { serviceSummaries } from "../../state/services.svelte";
  import { session } from "../../state/session.svelte";
  import { STATUSES, trouble } from "../../ui/statuses";
  import FirstService from "./FirstService.svelte";
  import Summary from "./Summary.svelte";

  const answer = serviceSummaries();
  const services = $derived(
    (answer.value?.services ?? []).toSorted((a, b) => trouble(b) - trouble(a) || b.instances - a.instances),
  );

  /** The number of instances that have a status; undefined while the services load. */
  export function instancesWith(status: string): number | undefined {
    if (!answer.value && !answer.error) return undefined;
    return services.reduce((sum, { statuses }) => sum + (statuses[status] ?? 0), 0);
  }

  function toneOf({ statuses }: ServiceSummary): string {
    if (!statuses["passing"] && !statuses["warning"]) return "bad";
    return statuses["critical"] || statuses["warning"] ? "warn" : "dim";
  }
</script>

{#if answer.value && !services.length && session.mayChange("service:register")}
  <FirstService />
{:else}
  <Summary
    title="Services"
    panel="services"
    of={answer}
    items={services}
    nameOf={({ service }) => service}
    total={services.length === 1 ? "service" : "services"}
    empty="No services are registered {place.inNamespace}"
  >
    {#snippet detail(service)}
      {@const { statuses, instances } = service}
      {@const present = STATUSES.filter((status) => statuses[status])}
      <span class={toneOf(service)}>{count(statuses["passing"] ?? 0)} of {count(instances)} passing</span>
      <span class="bar" aria-hidden="true" title={present.map((status) => `${statuses[status]} ${status}`).join(", ")}>
        {#each present.toReversed() as status (status)}<i class={status} style:flex-grow={statuses[status]}></i>{/each}
      </span>
    {/snippet}
  </Summary>
{/if}

<style>
  .bar {
    display: inline-flex;
    gap: 1px;
    width: clamp(48px, 8vw, 96px);
    height: 8px;
    margin-left: 8px;
    overflow: hidden;
    border-radius: 4px;
    background: var(--sunken);
  }

  i {
    min-width: 3px;
    background: currentColor;
  }
</style>
