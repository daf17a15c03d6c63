<!-- The services, the least healthy first; without any, how to register one. -->
<script lang="ts">
  import type { ServiceSummary } from "coordinator-sdk/protocol";

  import { health } from "../../state/health.svelte";
  import { loadedUpTo } from "../../state/listing.svelte";
  import { place } from "../../state/place.svelte";
  import { serviceSummaries } from "../../state/services.svelte";
  import { session } from "../../state/session.svelte";
  import { withVanishedServices } from "../../state/vanished.svelte";
  import ServiceHealth from "../../ui/ServiceHealth.svelte";
  import { trouble } from "../../ui/statuses";
  import FirstService from "./FirstService.svelte";
  import Summary from "./Summary.svelte";

  const answer = serviceSummaries();
  const services = $derived(
    withVanishedServices(answer.value?.services ?? []).sort((a, b) => trouble(b) - trouble(a) || b.instances - a.instances),
  );
  /** Whether there are no services, and the member has confirmed that none has just vanished. */
  let isEmpty = $state(false);
  $effect.pre(() => {
    if (!answer.value || services.length) isEmpty = false;
    else if (!health.isBehind) isEmpty = true;
  });

  /** The services, the least healthy first; undefined unless they have been loaded. */
  export function loaded(): ServiceSummary[] | undefined {
    return answer.value && !answer.error ? services : undefined;
  }

  /** Whether there are further services, which have not been loaded. */
  export function hasMore(): boolean {
    return Boolean(loadedUpTo(answer));
  }
</script>

{#if isEmpty && session.mayChange("service:register")}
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
      <ServiceHealth {service} />
      {#if service.loss}<p class="small dim">Last instance: {service.loss.last}</p>{/if}
    {/snippet}
  </Summary>
{/if}
