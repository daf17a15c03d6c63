<!-- A virtualized list: rows have one height, and only the visible ones are in the document. -->
<script lang="ts" generics="T">
  import type { Snippet } from "svelte";

  import { plural } from "../lib/format";

  interface Props {
    items: readonly T[];
    rowHeight: number;
    /** What the list is, for screen readers. */
    label: string;
    maxHeight?: number;
    keyOf: (item: T, index: number) => string | number;
    /** The widths of the columns, and those on a small screen, which leaves out what is `wide`. */
    columns: string;
    narrow?: string;
    /** Whether a medium screen already counts as small. */
    isBroad?: boolean;
    /** The link target of a row. */
    href?: (item: T) => string;
    head?: Snippet;
    row: Snippet<[T]>;
  }

  let {
    items,
    rowHeight,
    label,
    maxHeight = 560,
    keyOf,
    columns,
    narrow = columns,
    isBroad = false,
    href,
    head,
    row,
  }: Props = $props();

  const AROUND = 6;
  let top = $state(0);
  let height = $state(0);

  const first = $derived(Math.max(0, Math.floor(top / rowHeight) - AROUND));
  const last = $derived(Math.min(items.length, Math.ceil((top + height) / rowHeight) + AROUND));
  const shown = $derived(items.slice(first, Math.max(last, first)));
  /** The number of rows below the viewport. */
  const below = $derived(height ? items.length - Math.round((top + height) / rowHeight) : 0);
</script>

<div class:broad={isBroad} style:--columns={columns} style:--narrow={narrow}>
  {#if head}<div class="line head small dim" aria-hidden="true">{@render head()}</div>{/if}
  <!-- svelte-ignore a11y_no_noninteractive_tabindex -- scrollable areas must be focusable -->
  <div
    class="rows"
    role="list"
    aria-label={label}
    tabindex="0"
    style:max-height="{maxHeight}px"
    bind:clientHeight={height}
    onscroll={(event) => (top = event.currentTarget.scrollTop)}
  >
    <div class="space" role="presentation" style:height="{items.length * rowHeight}px">
      {#each shown as item, at (keyOf(item, first + at))}
        <div
          class="item"
          class:first={first + at === 0}
          role="listitem"
          aria-setsize={items.length}
          aria-posinset={first + at + 1}
          style:top="{(first + at) * rowHeight}px"
          style:height="{rowHeight}px"
        >
          <svelte:element this={href ? "a" : "div"} class="line" href={href?.(item)}>
            {@render row(item)}
          </svelte:element>
        </div>
      {/each}
    </div>
  </div>
  {#if below > 0}<p class="below small dim" aria-hidden="true">↓ {plural(below, "more row")} below</p>{/if}
</div>

<style>
  .rows {
    position: relative;
    overflow: auto;
  }

  .below {
    padding-top: 6px;
    border-top: 1px solid var(--line);
  }

  .space {
    position: relative;
  }

  .item {
    position: absolute;
    right: 0;
    left: 0;
    overflow: hidden;
    border-top: 1px solid var(--line);
  }

  .first {
    border-top-color: transparent;
  }

  .line {
    display: grid;
    grid-template-columns: var(--columns);
    gap: 12px;
    align-items: center;
    height: 100%;
    padding: 0 4px;
    color: inherit;
    text-decoration: none;
  }

  a.line:hover {
    background: var(--sunken);
  }

  .head {
    height: 26px;
    border-bottom: 1px solid var(--line);
  }

  @media (max-width: 640px) {
    .line {
      grid-template-columns: var(--narrow);
    }

    .line :global(.wide) {
      display: none;
    }

    /* Names are shown in full, on two lines if necessary. */
    .line :global(strong.name.cut) {
      display: -webkit-box;
      line-height: 16px;
      white-space: normal;
      -webkit-box-orient: vertical;
      -webkit-line-clamp: 2;
      line-clamp: 2;
    }
  }

  @media (max-width: 900px) {
    .broad .line {
      grid-template-columns: var(--narrow);
    }

    .broad .line :global(.wide) {
      display: none;
    }
  }
</style>
