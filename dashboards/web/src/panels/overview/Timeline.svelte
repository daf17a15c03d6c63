<!-- The events of the last hour, as the connected member recorded them. -->
<script lang="ts">
  import { count } from "../../lib/format";
  import { health } from "../../state/health.svelte";
  import { clock } from "../../state/times.svelte";
  import Empty from "../../ui/Empty.svelte";
  import RevisionButton from "../../ui/RevisionButton.svelte";
  import Sentence from "../../ui/Sentence.svelte";

  const SIGNS: Record<string, { sign: string; tone: string }> = {
    bad: { sign: "▲", tone: "bad" },
    warning: { sign: "▲", tone: "warn" },
    info: { sign: "●", tone: "dim" },
  };
</script>

{#if health.events.length}
  <!-- svelte-ignore a11y_no_noninteractive_tabindex -- scrollable areas must be focusable -->
  <ol class="divided" reversed tabindex="0" aria-label="Events, newest first">
    {#each health.events as event (event.id)}
      {@const { sign, tone } = SIGNS[event.level] ?? SIGNS.info!}
      <li data-event={event.kind}>
        <time class="mono dim" datetime={new Date(event.time_ms).toISOString()}>
          {clock(event.time_ms)}
        </time>
        <span class={tone} aria-hidden="true">{sign}</span>
        <span>
          <Sentence text={event.what} />
          {#if event.count > 1}
            <span class="dim">({count(event.count)} times since {clock(event.first_ms)})</span>
          {/if}
          {#if event.revision}
            <RevisionButton revision={event.revision} title="View the state at this revision">revision {event.revision}</RevisionButton>
          {/if}
        </span>
      </li>
    {/each}
  </ol>
{:else if health.sinceMs}
  <Empty>No events in the last hour.</Empty>
{:else if health.isDenied}
  <p class="dim">Issues and events require the <code>cluster:read</code> permission.</p>
{:else if health.hasFailed}
  <p class="dim">Issues and events cannot be loaded at the moment.</p>
{:else}
  <p class="dim">Loading…</p>
{/if}

<style>
  ol {
    max-height: 320px;
    overflow-y: auto;
  }

  li {
    display: grid;
    grid-template-columns: max-content 14px minmax(0, 1fr);
    gap: 6px;
    align-items: baseline;
    padding: 4px 0;
    font-size: 13px;
  }

  li :global(.link) {
    min-height: 20px;
    padding: 0 4px;
  }
</style>
