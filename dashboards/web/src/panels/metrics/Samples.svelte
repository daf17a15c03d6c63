<!-- The samples of metrics as a virtualized list: only the visible rows are in the document. -->
<script lang="ts">
  import { plural } from "../../lib/format";
  import type { Exposition } from "./exposition";

  let { samples, help }: Exposition = $props();

  const ROW_HEIGHT = 30;
  const AROUND = 6;
  let top = $state(0);
  let height = $state(0);

  const first = $derived(Math.max(0, Math.floor(top / ROW_HEIGHT) - AROUND));
  const last = $derived(Math.min(samples.length, Math.ceil((top + height) / ROW_HEIGHT) + AROUND));
  const shown = $derived(samples.slice(first, Math.max(last, first)));
  /** The number of rows below the viewport. */
  const below = $derived(height ? samples.length - Math.round((top + height) / ROW_HEIGHT) : 0);
</script>

<div>
  <!-- svelte-ignore a11y_no_noninteractive_tabindex -- scrollable areas must be focusable -->
  <div
    class="rows"
    role="list"
    aria-label="Samples"
    tabindex="0"
    bind:clientHeight={height}
    onscroll={(event) => (top = event.currentTarget.scrollTop)}
  >
    <div class="space" role="presentation" style:height="{samples.length * ROW_HEIGHT}px">
      {#each shown as { name, metric, labels, value }, at (name)}
        <div
          class="line"
          class:first={first + at === 0}
          role="listitem"
          aria-setsize={samples.length}
          aria-posinset={first + at + 1}
          style:top="{(first + at) * ROW_HEIGHT}px"
          style:height="{ROW_HEIGHT}px"
        >
          <span class="name cut" title={help.get(metric)}>{metric}<span class="dim">{labels}</span></span>
          <span class="number">{value}</span>
        </div>
      {/each}
    </div>
  </div>
  {#if below > 0}<p class="below small dim" aria-hidden="true">↓ {plural(below, "more row")} below</p>{/if}
</div>

<style>
  .rows {
    max-height: 420px;
    overflow: auto;
  }

  .below {
    padding-top: 6px;
    border-top: 1px solid var(--line);
  }

  .space {
    position: relative;
  }

  .line {
    position: absolute;
    inset-inline: 0;
    display: grid;
    grid-template-columns: minmax(0, 1fr) auto;
    gap: 12px;
    align-items: center;
    padding: 0 4px;
    overflow: hidden;
    border-top: 1px solid var(--line);
  }

  .first {
    border-top-color: transparent;
  }
</style>
