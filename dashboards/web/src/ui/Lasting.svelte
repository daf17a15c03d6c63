<!-- How long something has lasted, after a label that ends in “for”. In the past, it may have ended since. -->
<script lang="ts">
  import { span } from "../lib/format";
  import { place } from "../state/place.svelte";
  import { moment } from "../state/times.svelte";
  import Since from "./Since.svelte";

  /** `untilMs` is the time at which it ended, if that is known. */
  let { label = "", ms, untilMs = 0 }: { label?: string; ms: number; untilMs?: number } = $props();
</script>

{#if !place.isPast}{label} <Since {ms} />
{:else if untilMs}{label} {span(untilMs - ms)}, until {moment(untilMs)}
{:else}{label.replace(/ for$/, "")} since {moment(ms)}{/if}
