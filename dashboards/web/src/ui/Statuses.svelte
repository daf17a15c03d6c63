<!-- Instances by status: one symbol each if there are few, otherwise counts. -->
<script lang="ts">
  import { count } from "../lib/format";
  import { SIGNS, STATUSES } from "./statuses";

  let { statuses, total }: { statuses: Record<string, number>; total: number } = $props();

  const SIGNS_MAX = 12;
  const present = $derived(STATUSES.filter((status) => statuses[status]));
</script>

<span class="statuses">
  {#each present as status (status)}
    {@const many = statuses[status] ?? 0}
    <span class={status}>
      {#if total <= SIGNS_MAX}<span class="signs" aria-hidden="true">{SIGNS[status]!.repeat(many)}</span
        >{:else}<span aria-hidden="true">{SIGNS[status]}</span>{/if}
      <span class:visually-hidden={status === "passing" && total <= SIGNS_MAX}>
        <span class="mono">{count(many)}</span>
        {status}
      </span>
    </span>
  {/each}
</span>

<style>
  .statuses {
    display: inline-flex;
    flex-wrap: wrap;
    gap: 2px 10px;
    font-size: 12px;
  }

  .signs {
    letter-spacing: 3px;
  }
</style>
