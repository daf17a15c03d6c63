<!-- The worst that is known, in a sentence. What is not in the list of issues links to its own page. -->
<script lang="ts">
  import type { ServiceSummary } from "coordinator-sdk/protocol";

  import { plural } from "../../lib/format";
  import { cluster } from "../../state/cluster.svelte";
  import { health, toneOf } from "../../state/health.svelte";
  import { href, place } from "../../state/place.svelte";
  import { resource } from "../../state/resource.svelte";

  /** `services` is undefined while their health is unknown; `hasMore` says that they are only the first ones. */
  let { services, hasMore }: { services: ServiceSummary[] | undefined; hasMore: boolean } = $props();

  const REASON_MAX = 120;

  const lostServices = $derived(health.vanished("services").map(({ name }) => name));
  const lostElections = $derived(health.vanished("elections").map(({ name }) => name));
  // An unhealthy instance is not a finding as long as its service has healthy ones.
  const status = $derived(services?.some(({ statuses }) => statuses["critical"]) ? "critical" : "warning");
  const unhealthy = $derived(services?.filter(({ statuses }) => statuses[status]) ?? []);
  const instances = $derived(unhealthy.reduce((sum, { statuses }) => sum + (statuses[status] ?? 0), 0));
  const worst = $derived(unhealthy[0]?.service);
  const example = resource({
    key: () => [worst, status, instances],
    ask: async (revision) => {
      if (!worst) return undefined;
      const request = { namespace: place.namespace, service: worst, statuses: [status], limit: 1, revision };
      return (await cluster.client.call("services.discover", request)).instances[0];
    },
    everyMs: 10_000,
    isScan: true,
  });

  /** The page of the only object, or else their list. */
  function addressOf(panel: string, names: string[], filters?: URLSearchParams): string {
    return names.length === 1 ? href(panel, names) : href(panel, [], filters);
  }
</script>

{#snippet lost(panel: string, names: string[], one: string, many: string, missing: string)}
  {#if names.length}
    <a class="bad" href={addressOf(panel, names)}>{health.mayOmitVanished(panel) ? "At least " : ""}{plural(names.length, one, many)} no {missing}.</a>
  {/if}
{/snippet}

{#if health.findings.length}
  <strong class={toneOf(health.findings)} data-fact="issues">{plural(health.findings.length, "issue")}.</strong>
{:else if lostServices.length || lostElections.length || instances}
  {@const reason = instances ? example.value?.status_reason : undefined}
  <strong class={lostServices.length || lostElections.length ? "bad" : status} data-fact="issues">
    {@render lost("services", lostServices, "service has", "services have", "instances")}
    {@render lost("elections", lostElections, "election has", "elections have", "leader")}
    {#if instances}
      <a class={status} href={addressOf("services", hasMore ? [] : unhealthy.map(({ service }) => service), new URLSearchParams({ status }))}>
        {hasMore ? "At least " : ""}{status === "critical"
          ? `${plural(instances, "instance is", "instances are")} critical.`
          : `${plural(instances, "instance has", "instances have")} a warning.`}</a
      >
    {/if}
  </strong>
  {#if reason}
    <span data-fact="reason">
      <span class="name">{example.value?.instance}</span>:
      {reason.length > REASON_MAX ? `${reason.slice(0, REASON_MAX)}…` : reason.replace(/\.?$/, ".")}
    </span>
  {/if}
{:else if services && health.sinceMs && cluster.acceptsWrites && !cluster.unreachable.length}
  {#if hasMore}
    <strong data-fact="issues">No issues are reported.</strong>
    There are too many services to check each instance here.
    <a href={href("services", [], new URLSearchParams({ rows: "all" }))}>Check all services</a>.
  {:else}
    <strong class="ok" data-fact="issues">No issues.</strong>
  {/if}
{/if}
