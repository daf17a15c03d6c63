<!-- A session's remaining TTL, polled. -->
<script lang="ts">
  import type { Id } from "coordinator-sdk/protocol";

  import { span } from "../lib/format";
  import { place } from "../state/place.svelte";
  import { read } from "../state/resource.svelte";

  let { session }: { session: Id } = $props();

  const RADIUS = 17;
  const AROUND = 2 * Math.PI * RADIUS;
  const answer = read("sessions.get", () => ({ session }), { everyMs: 2_000 });
</script>

{#if !place.isPast && answer.value}
  {@const { remaining_ms: leftMs, ttl_ms: ttlMs } = answer.value}
  {@const share = ttlMs > 0 ? Math.max(0, Math.min(1, leftMs / ttlMs)) : 0}
  <svg
    viewBox="0 0 40 40"
    width="40"
    height="40"
    role="img"
    aria-label="The session expires in {span(leftMs)} unless it is renewed (TTL {span(ttlMs)})"
  >
    <circle class="track" cx="20" cy="20" r={RADIUS} />
    <circle
      class="left"
      class:scarce={share < 0.25}
      cx="20"
      cy="20"
      r={RADIUS}
      stroke-dasharray="{share * AROUND} {AROUND}"
      transform="rotate(-90 20 20)"
    />
    <text x="20" y="24">{leftMs < 0 ? "–" : leftMs < 99_500 ? `${Math.round(leftMs / 1000)}s` : "∞"}</text>
  </svg>
{/if}

<style>
  svg {
    flex: none;
  }

  circle {
    fill: none;
    stroke-width: 4;
  }

  .track {
    stroke: var(--line);
  }

  .left {
    stroke: var(--accent);
    transition: stroke-dasharray 0.9s linear;
  }

  .scarce {
    stroke: var(--warn);
  }

  text {
    fill: var(--fg);
    font: 10px var(--mono);
    text-anchor: middle;
  }
</style>
