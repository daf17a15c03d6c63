<!-- A session's remaining TTL, polled. A countdown suggests that the grant ends, so it appears only if a renewal is overdue. -->
<script lang="ts">
  import { hasCode } from "coordinator-sdk/connection";
  import type { Id } from "coordinator-sdk/protocol";

  import { span } from "../lib/format";
  import { place } from "../state/place.svelte";
  import { read } from "../state/resource.svelte";

  let { session }: { session: Id } = $props();

  const RADIUS = 17;
  const AROUND = 2 * Math.PI * RADIUS;
  /** Clients renew long before only this share of the TTL is left. */
  const OVERDUE_SHARE = 0.25;
  const answer = read("sessions.get", () => ({ session }), { everyMs: 2_000 });
</script>

{#if !place.isPast && answer.value}
  {@const { remaining_ms: leftMs, ttl_ms: ttlMs } = answer.value}
  {@const share = ttlMs > 0 ? Math.max(0, Math.min(1, leftMs / ttlMs)) : 0}
  {@const isOverdue = share < OVERDUE_SHARE}
  {@const explanation = isOverdue
    ? `The session expires in ${span(leftMs)} unless the client renews it (TTL ${span(ttlMs)}).`
    : `The session lasts as long as the client keeps renewing it (TTL ${span(ttlMs)}).`}
  <div title={explanation} data-fact="session-ttl">
    <svg viewBox="0 0 40 40" width="40" height="40" role="img" aria-label={explanation}>
      <circle class="track" cx="20" cy="20" r={RADIUS} />
      <circle
        class="left"
        class:scarce={isOverdue}
        cx="20"
        cy="20"
        r={RADIUS}
        stroke-dasharray="{share * AROUND} {AROUND}"
        transform="rotate(-90 20 20)"
      />
      {#if isOverdue}
        <text x="20" y="24">{leftMs >= 0 && leftMs < 99_500 ? `${Math.round(leftMs / 1000)}s` : "!"}</text>
      {:else}
        <path d="m14 20 4 4 8-8" />
      {/if}
    </svg>
    {isOverdue ? "Renewal overdue" : "Session alive"}
  </div>
{:else if !place.isPast && hasCode(answer.error, "permission_denied")}
  <!-- A grant ends with its session, so its reader knows this much without reading the session. -->
  {@const explanation = "The client has renewed its session within the TTL. The time left requires the session:read permission."}
  <div title={explanation} data-fact="session-ttl">
    <svg viewBox="0 0 40 40" width="40" height="40" role="img" aria-label={explanation}>
      <circle class="left" cx="20" cy="20" r={RADIUS} stroke-dasharray={AROUND / 24} />
      <path d="m14 20 4 4 8-8" />
    </svg>
    Session alive
  </div>
{/if}

<style>
  div {
    display: grid;
    flex: none;
    gap: 3px;
    justify-items: center;
    width: min-content;
    min-width: 52px;
    overflow-wrap: normal;
    font-size: 11px;
    line-height: 1.15;
    text-align: center;
  }

  path {
    fill: none;
    stroke: var(--accent);
    stroke-width: 2;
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
