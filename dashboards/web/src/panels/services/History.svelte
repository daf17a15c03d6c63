<!-- The recent status changes of a service's instances, including those that have left. -->
<script lang="ts">
  import type { Result } from "coordinator-sdk/connection";

  import type { Resource } from "../../state/resource.svelte";
  import List from "../../ui/List.svelte";
  import Since from "../../ui/Since.svelte";
  import { SIGNS } from "../../ui/statuses";
  import type { Column } from "../../ui/table";

  let { of }: { of: Resource<Result<"services.history">> } = $props();

  const changes = $derived(
    (of.value?.instances ?? [])
      .flatMap(({ instance, changes }) =>
        changes.map((change, at) => ({ ...change, instance, previous: changes[at + 1]?.status })),
      )
      .sort((a, b) => b.revision - a.revision),
  );
  type Change = (typeof changes)[number];

  const COLUMNS: Column<Change>[] = [
    { title: "Instance", kind: "name", value: ({ instance }) => instance },
    { title: "Status", width: 220, value: ({ status }) => status, cell: transition },
    { title: "Reason", value: ({ reason }) => reason },
    { title: "Time", width: 130, value: ({ revision }) => revision, cell: time },
  ];
</script>

{#snippet transition({ previous, status }: Change)}
  {#if previous}<span class="dim">{previous} →</span>{/if}
  <span class={status === "expired" ? "bad" : status}>
    <span aria-hidden="true">{SIGNS[status] ?? ""}</span>
    {status}
  </span>
{/snippet}
{#snippet time({ time_ms }: Change)}
  {#if time_ms}<Since ms={time_ms} /> ago{:else}unknown{/if}
{/snippet}

<List
  {of}
  items={changes}
  columns={COLUMNS}
  keyOf={({ instance, revision }) => `${instance} ${revision}`}
  label="Status history"
  noun="change"
  none="The retained history has no status changes."
  isPartial={!!of.value?.more}
  step={10}
/>
