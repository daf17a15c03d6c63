<!-- What a namespace or key prefix stores, against its limits and by kind. -->
<script lang="ts">
  import type { Usage } from "coordinator-sdk/protocol";

  import { count, plural, size } from "../../lib/format";

  let { usage, name }: { usage: Usage; name: string } = $props();

  const NEARLY_FULL = 0.8;
  const limits = $derived([
    { unit: "bytes", used: usage.bytes ?? 0, limit: usage.max_bytes ?? 0, alone: size, of: size },
    {
      unit: "objects",
      used: usage.objects ?? 0,
      limit: usage.max_objects ?? 0,
      alone: count,
      of: (value: number) => plural(value, "object"),
    },
  ]);
</script>

<div class="limits">
  {#each limits as { unit, used, limit, alone, of } (unit)}
    <div data-fact={unit}>
      {#if limit}
        {@const share = used / limit}
        <p>
          {alone(used)} of {of(limit)}
          {#if share >= 1}<strong class="bad">full: writes are refused</strong>
          {:else if share > NEARLY_FULL}<strong class="warn">nearly full</strong>{/if}
        </p>
        <meter aria-label="Quota of {unit} of {name}" value={share} optimum="0" low={NEARLY_FULL} high="0.999"
        ></meter>
      {:else}
        <p>{of(used)} <span class="dim">without a limit</span></p>
      {/if}
    </div>
  {/each}
</div>
{#if usage.kinds?.length}
  <table class="small" aria-label="Usage of {name} by kind">
    <thead class="dim">
      <tr><th>Kind</th><th>Bytes</th><th>Objects</th><th>Overhead</th></tr>
    </thead>
    <tbody>
      {#each usage.kinds as { kind, bytes, objects, overhead_bytes } (kind)}
        <tr>
          <th scope="row">{kind}</th>
          <td>{size(bytes ?? 0)}</td>
          <td>{count(objects ?? 0)}</td>
          <td>{size(overhead_bytes ?? 0)}</td>
        </tr>
      {/each}
    </tbody>
  </table>
{/if}

<style>
  .limits {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(220px, 1fr));
    gap: 8px 24px;
  }

  meter {
    width: 100%;
  }

  table {
    width: 100%;
    margin-top: 10px;
    border-collapse: collapse;
    table-layout: fixed;
    font-variant-numeric: tabular-nums;
  }

  th,
  td {
    padding: 4px;
    font-weight: inherit;
    text-align: right;
  }

  th:first-child {
    text-align: left;
  }

  tbody tr {
    border-top: 1px solid var(--line);
  }
</style>
