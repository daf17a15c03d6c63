<!-- The health of a service, as every page shows it: the instances that take traffic, and those that are not passing. -->
<script lang="ts">
  import type { VanishedObject } from "coordinator-sdk/protocol";

  import { count } from "../lib/format";
  import Loss from "./Loss.svelte";
  import { problemsOf } from "./problems";
  import { healthy, healthyText, SIGNS, STATUSES, type Counts } from "./statuses";

  let { service }: { service: Counts & { service: string; loss?: VanishedObject | undefined } } = $props();

  const { statuses, instances, loss } = $derived(service);
  const unusual = $derived(STATUSES.filter((status) => status !== "passing" && statuses[status]));
  /** A crashed instance has no record, so the counts do not include it. */
  const hasCrash = $derived(problemsOf("services", service.service).some(({ kind }) => kind === "instance_crashed"));
  const tone = $derived.by(() => {
    if (healthy(service)) return unusual.length || hasCrash ? "" : "ok";
    if (statuses["critical"]) return "bad";
    return instances ? "warn" : "";
  });
</script>

<span class="health" data-fact="health">
  {#if loss}
    <Loss {loss} />
  {:else}
    <span class={tone}>{healthyText(service)}</span>
    {#each unusual as status (status)}
      <span class={status}><span aria-hidden="true">{SIGNS[status]}</span> {count(statuses[status] ?? 0)} {status}</span>
    {/each}
    {#if hasCrash}<span class="critical"><span aria-hidden="true">{SIGNS["critical"]}</span> instance crashed</span>{/if}
  {/if}
</span>

<style>
  .health {
    display: inline-flex;
    flex-wrap: wrap;
    justify-content: inherit;
    gap: 0 10px;
  }
</style>
