<!-- The history slider, which the History button opens, and the banner shown at a past revision. -->
<script lang="ts">
  import { on } from "svelte/events";

  import { cluster } from "../state/cluster.svelte";
  import { keepFocus } from "../state/focus.svelte";
  import type { Panel } from "../state/panels";
  import { place } from "../state/place.svelte";
  import { parseMoment, zoneHint } from "../state/times.svelte";

  let { panel }: { panel: Panel } = $props();
  const uid = $props.id();

  const oldest = $derived(cluster.oldest);
  const head = $derived(Math.max(cluster.revision, oldest));
  /** The slider's position while it is dragged; the data follows when it stops. */
  let moved = $state(0);
  let timer = 0;
  const shown = $derived(moved || place.rev || head);

  $effect(() => {
    // The revision that is shown has been compacted.
    if (place.rev && place.rev < oldest) {
      overtaken = place.rev;
      place.travel(oldest);
    }
  });
  let overtaken = $state(0);
  keepFocus(() => place.isPast);

  let problem = $state("");

  async function goTo(event: Event & { currentTarget: HTMLInputElement }): Promise<void> {
    const moment = parseMoment(event.currentTarget.value);
    problem = "";
    if (!Number.isFinite(moment)) return;
    try {
      const answer = await cluster.client.call("cluster.revision_at", { clock_ms: moment });
      if (answer.revision) slide(answer.revision);
      else problem = "The history does not go back that far.";
    } catch (error) {
      problem = (error as Error).message;
    }
  }

  function slide(to: number): void {
    place.isHistoryOpen = true;
    const rev = Math.min(Math.max(Math.round(to) || 0, oldest), head);
    moved = rev;
    clearTimeout(timer);
    timer = window.setTimeout(() => {
      place.travel(rev >= head ? 0 : rev);
      moved = 0;
    }, 80);
  }

  $effect(() => on(window, "step", step));

  function step(event: Event): void {
    if (panel.isLiveOnly) return;
    const direction = (event as CustomEvent<number>).detail;
    if (!place.marks.length) return slide(shown + direction);
    const ahead = place.marks.filter((mark) => (mark - shown) * direction > 0);
    if (ahead.length) slide(direction < 0 ? Math.max(...ahead) : Math.min(...ahead));
    else if (direction > 0) slide(head);
  }

  /**
   * Set the maximum before the value, which the browser clamps to it. The slider counts from the
   * oldest revision, because browsers round its value to 15 digits.
   */
  function point(slider: HTMLInputElement): void {
    slider.max = String(head - oldest);
    slider.value = String(shown - oldest);
  }

  /** Where the middle of the slider's thumb is at a revision. */
  function at(revision: number): string {
    const share = (revision - oldest) / Math.max(1, head - oldest);
    return `calc(${(100 * share).toFixed(2)}% + ${(8 - 16 * share).toFixed(1)}px)`;
  }
</script>

{#if place.isPast}
  <div class="banner row between" role="region" aria-label="Past revision">
    <p>
      <span aria-hidden="true">▲</span>
      {#if !panel.isLiveOnly}
        You are viewing the past: revision <strong class="mono">{place.rev}</strong>
        of {head}. Editing is disabled.
      {:else}
        This page has no history. It shows the current state, not revision
        <strong class="mono">{place.rev}</strong>. Editing is disabled.
      {/if}
      {#if overtaken}Revision {overtaken} has been compacted.{/if}
    </p>
    <button type="button" onclick={() => ((overtaken = 0), place.travel(0))}>Back to live</button>
  </div>
{/if}
{#if !panel.isLiveOnly && (place.isHistoryOpen || place.isPast)}
  <div class="travel row small dim" class:past={place.isPast}>
    <label for="{uid}-rev">Revision</label>
    <span class="scale">
      <input
        class="slider"
        type="range"
        id="{uid}-rev"
        {@attach point}
        aria-valuetext={place.isPast || moved ? `revision ${shown}` : "now"}
        oninput={(event) => slide(oldest + event.currentTarget.valueAsNumber)}
      />
      {#each place.marks as mark (mark)}
        {#if mark >= oldest}<i style:left={at(mark)}></i>{/if}
      {/each}
    </span>
    <input
      class="mono exact"
      type="number"
      aria-label="Exact revision"
      min={oldest}
      max={head}
      value={shown}
      onchange={(event) => slide(event.currentTarget.valueAsNumber)}
    />
    <input
      class="moment"
      type="datetime-local"
      step="1"
      aria-label="Revision at a time{zoneHint()}"
      title="Go to a date and time{zoneHint()}"
      onchange={goTo}
    />
    {#if problem}<span class="bad" role="alert">{problem}</span>{/if}
    <span class="small dim ends">
      <kbd>[</kbd> <kbd>]</kbd> previous or next {place.marks.length ? "change" : "revision"}
    </span>
  </div>
{/if}

<style>
  .banner {
    gap: 8px;
    padding: 8px 12px;
    border: 1px solid var(--warn);
    border-radius: 10px;
    background: var(--warn-weak);
  }

  .travel {
    gap: 4px 12px;
  }

  .scale {
    position: relative;
    flex: 1 1 160px;
  }

  /* Marks below the slider, at the revisions that changed the item shown. */
  .scale i {
    position: absolute;
    bottom: -4px;
    width: 5px;
    height: 5px;
    margin-left: -2.5px;
    border-radius: 50%;
    background: var(--series-2);
    pointer-events: none;
  }

  .slider {
    display: block;
    margin: 0;
    min-height: 24px;
    padding: 0;
    accent-color: var(--accent);
  }

  .past .slider {
    accent-color: var(--warn);
  }

  .moment {
    width: 190px;
    min-height: 28px;
    padding: 2px 6px;
    font-size: 12px;
  }

  .exact {
    width: 175px;
    min-height: 28px;
    padding: 2px 6px;
  }

  @media (max-width: 640px) {
    .ends {
      display: none;
    }
  }
</style>
