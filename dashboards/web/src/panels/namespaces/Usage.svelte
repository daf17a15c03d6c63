<!-- What a namespace or key prefix stores, against its limits and by kind. -->
<script lang="ts">
  import type { KindUsage, Usage } from "coordinator-sdk/protocol";

  import { count, plural, size } from "../../lib/format";
  import Table from "../../ui/Table.svelte";
  import type { Column } from "../../ui/table";
  import { allowanceOf, NEARLY_FULL } from "./quota";

  let { usage, name }: { usage: Usage; name: string } = $props();

  const overhead = $derived({
    unit: "overhead",
    used: usage.overhead_bytes,
    limit: allowanceOf(usage.max_bytes),
    alone: size,
    of: (value: number) => `${size(value)} for overhead`,
  });
  const limits = $derived([
    { unit: "bytes", used: usage.bytes, limit: usage.max_bytes, alone: size, of: size },
    {
      unit: "objects",
      used: usage.objects,
      limit: usage.max_objects,
      alone: count,
      of: (value: number) => plural(value, "object"),
    },
    ...(overhead.used && overhead.limit ? [overhead] : []),
  ]);

  const COLUMNS: Column<KindUsage>[] = [
    { title: "Kind", value: ({ kind }) => kind },
    { title: "Size", kind: "number", width: 110, value: ({ bytes }) => bytes, text: ({ bytes }) => size(bytes) },
    { title: "Objects", kind: "number", width: 110, value: ({ objects }) => objects },
    { title: "Overhead", kind: "number", width: 110, value: (kind) => kind.overhead_bytes, text: (kind) => size(kind.overhead_bytes) },
  ];
</script>

<div class="limits">
  {#each limits as { unit, used, limit, alone, of } (unit)}
    <div data-fact={unit}>
      {#if limit}
        {@const share = used / limit}
        <p>
          {alone(used)} of {of(limit)}
          {#if share >= 1}<strong class="bad">Full: writes are rejected</strong>
          {:else if share > NEARLY_FULL}<strong class="warn">Nearly full</strong>{/if}
        </p>
        <meter aria-label="Quota usage of {name} in {unit}" value={share} optimum="0" low={NEARLY_FULL} high="0.999"
        ></meter>
      {:else}
        <p>{of(used)} <span class="dim">(no limit)</span></p>
      {/if}
    </div>
  {/each}
</div>
{#if usage.kinds.length}
  <Table items={usage.kinds} columns={COLUMNS} keyOf={({ kind }) => kind} label="Usage of {name} by kind" noun="kind" />
{/if}

<style>
  .limits {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(220px, 1fr));
    gap: 8px 24px;
    margin-bottom: 12px;
  }

  meter {
    width: 100%;
  }
</style>
