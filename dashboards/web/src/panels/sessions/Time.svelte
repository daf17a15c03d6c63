<!-- The remaining TTL, as a bar. -->
<script lang="ts" module>
  import { span } from "../../lib/format";

  export function timeLeft(ms: number): string {
    return ms < 0 ? "expired" : `${span(ms)} left`;
  }
</script>

<script lang="ts">
  let { leftMs, ttlMs }: { leftMs: number; ttlMs: number } = $props();

  const share = $derived(ttlMs > 0 ? Math.max(0, Math.min(1, leftMs / ttlMs)) : 0);
</script>

<span class="time">
  <span class="small mono">{timeLeft(leftMs)}</span>
  <span class="meter" aria-hidden="true"><i class:scarce={share < 0.25} style:width="{share * 100}%"></i></span>
</span>

<style>
  .time {
    display: grid;
    gap: 3px;
  }

  .scarce {
    background: var(--warn);
  }
</style>
