<!-- Every non-empty field of a record, under its name in the protocol. -->
<script lang="ts">
  import { count, span } from "../lib/format";
  import { ticking } from "../state/ticking.svelte";
  import Fields from "./Fields.svelte";
  import Since from "./Since.svelte";

  let { of }: { of: object } = $props();

  /** Larger millisecond values are timestamps, not durations. */
  const DURATION_MAX_MS = 1e12;
  const fields = $derived(
    Object.entries(of).filter(([, value]) =>
      typeof value === "object" ? value && Object.keys(value).length : value,
    ),
  );
</script>

{#each fields as [name, value] (name)}
  <span class="tag">
    {#if !Array.isArray(of)}{name.replace(/_ms$/, "").replaceAll("_", " ")}{/if}
    {#if typeof value === "object"}<Fields of={value} />
    {:else if typeof value === "string"}<strong>{value}</strong>
    {:else if typeof value === "number" && !name.endsWith("_ms")}<strong>{count(value)}</strong>
    {:else if value > ticking.now}in {span(value - ticking.now)}
    {:else if value > DURATION_MAX_MS}<Since ms={value} /> ago
    {:else if value !== true}{span(value)}{/if}
  </span>{" "}
{/each}
