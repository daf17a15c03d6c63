<!-- The age of a timestamp of the cluster's clock. -->
<script lang="ts">
  import { span } from "../lib/format";
  import { ticking } from "../state/ticking.svelte";
  import { moment } from "../state/times.svelte";

  let { ms }: { ms: number } = $props();
</script>

{#if ms}<time datetime={new Date(ms).toISOString()} title={moment(ms)}>{span(ticking.now - ms)}</time>{/if}
