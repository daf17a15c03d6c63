<!-- What happened in the last hour, in words, as the member has seen it. -->
<script lang="ts">
  import type { ClusterEvent } from "coordinator-sdk/protocol";

  import { clock, count } from "../../lib/format";
  import { health } from "../../state/health.svelte";
  import { place } from "../../state/place.svelte";
  import Empty from "../../ui/Empty.svelte";

  const SIGNS: Record<string, { sign: string; tone: string }> = {
    bad: { sign: "▲", tone: "bad" },
    warning: { sign: "▲", tone: "warn" },
    info: { sign: "●", tone: "dim" },
  };

  function signOf({ level }: ClusterEvent) {
    return SIGNS[level] ?? SIGNS.info!;
  }
</script>

{#if health.events.length}
  <!-- svelte-ignore a11y_no_noninteractive_tabindex -- scrollable areas must be focusable -->
  <ol class="divided" reversed tabindex="0" aria-label="What happened, the newest first">
    {#each health.events as event (event.id)}
      {@const { sign, tone } = signOf(event)}
      <li data-event={event.kind}>
        <time class="mono dim" datetime={new Date(event.time_ms).toISOString()}>
          {clock(event.time_ms)}
        </time>
        <span class={tone} aria-hidden="true">{sign}</span>
        <span class="what">
          {event.what}
          {#if event.count > 1}
            <span class="dim" title="since {clock(event.first_ms)}">{count(event.count)} times</span>
          {/if}
          {#if event.revision}
            <button
              type="button"
              class="quiet small mono"
              title="Show everything as it was then"
              onclick={() => place.travel(event.revision)}>{count(event.revision)}</button
            >
          {/if}
        </span>
      </li>
    {/each}
  </ol>
{:else if health.sinceMs}
  <Empty>Nothing that needs anybody.</Empty>
{:else}
  <p class="dim">Reading…</p>
{/if}

<style>
  ol {
    max-height: 320px;
    overflow-y: auto;
  }

  li {
    display: grid;
    grid-template-columns: 62px 14px minmax(0, 1fr);
    gap: 6px;
    align-items: baseline;
    padding: 4px 0;
    font-size: 13px;
  }

  .what {
    overflow-wrap: anywhere;
  }

  li button {
    display: inline-flex;
    min-height: 20px;
    padding: 0 4px;
    color: var(--accent);
  }
</style>
