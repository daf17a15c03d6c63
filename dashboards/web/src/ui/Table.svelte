<!-- A sortable table. The order and length are kept in the URL; a long list is sorted in full and rendered in steps. -->
<script lang="ts" generics="T">
  import type { ClusterFinding } from "coordinator-sdk/protocol";
  import { untrack } from "svelte";

  import { count } from "../lib/format";
  import { keepFocus } from "../state/focus.svelte";
  import { place } from "../state/place.svelte";
  import Badges from "./Badges.svelte";
  import Lasting from "./Lasting.svelte";
  import { severityOf } from "./problems";
  import Since from "./Since.svelte";
  import { fitted, nextOrder, parseOrder, sorted, textOf, valueOf, widthOf, type Column } from "./table";

  interface Props {
    /** In the default order. */
    items: readonly T[];
    /** The first column names the row. */
    columns: Column<T>[];
    /** Describes the table for screen readers. */
    label: string;
    /** The noun for one row, which also tells the page's tables apart in the URL. */
    noun: string;
    /** Identifies a row; by default, its position does. */
    keyOf?: (item: T) => string | number;
    /** The address of a row's detail page. */
    href?: (item: T) => string;
    /** A row's findings. By default, rows with findings come first. */
    problems?: (item: T) => readonly ClusterFinding[];
    /** Whether `items` is only a part of a longer list on the server. */
    isPartial?: boolean;
    /** The number of rows that are rendered at first. */
    step?: number;
    /** Whether a row that does not fit takes two lines, instead of one for each column. */
    isDense?: boolean;
  }

  let { items, columns, label, noun, keyOf, href, problems, isPartial = false, step = 50, isDense = false }: Props = $props();

  const MORE_ROWS = 100;
  /** The font size for which the columns' widths are given. */
  const FONT_PX = 13;
  let width = $state(0);
  /** How much larger the text is, because of the browser's minimum font size. */
  let scale = $state(1);

  const parameter = $derived(`sort-${noun.replaceAll(" ", "-")}`);
  const moreParameter = $derived(`more-${noun.replaceAll(" ", "-")}`);
  const extraRows = $derived(Math.max(0, Number(place.filters.get(moreParameter)) || 0));
  const order = $derived(parseOrder(columns, place.filters.get(parameter) ?? ""));
  const ordered = $derived.by(() => {
    if (order) return sorted(items, order);
    if (!problems) return items;
    const severity = { title: "", value: (item: T) => severityOf(problems(item)) };
    return sorted(items, { column: severity, isDescending: true });
  });
  const rows = $derived(ordered.slice(0, step + extraRows));
  const visible = $derived(fitted(columns, width / scale || Infinity, order));
  const moved = $derived(columns.filter((column) => column.movesBelowName && !visible.includes(column)));
  const isStacked = $derived(width > 0 && widthOf(visible) * scale > width);
  keepFocus(() => rows);

  function measureText(table: HTMLElement): void {
    scale = Math.max(1, Number.parseFloat(getComputedStyle(table).fontSize) / FONT_PX || 1);
  }

  const isLaidOut = $derived(width > 0);
  $effect(() => {
    if (isLaidOut) untrack(() => place.restoreScroll());
  });

  /** Follow a row's link after a click anywhere in the row, unless the click had another purpose. */
  function open({ target }: MouseEvent, item: T): void {
    const isOnControl = (target as Element).closest("a, button, .cut, .lines > *");
    if (href && !isOnControl && !getSelection()?.toString()) location.hash = href(item);
  }

  function directionOf(column: Column<T>): "ascending" | "descending" | undefined {
    if (order?.column !== column) return undefined;
    return order.isDescending ? "descending" : "ascending";
  }

  function isNumeric({ kind }: Column<T>): boolean {
    return kind === "number" || kind === "age";
  }
</script>

{#snippet content(column: Column<T>, item: T)}
  {@const value = valueOf(column, item)}
  {#if column.cell}{@render column.cell(item)}
  {:else if value === undefined && !column.text}<span class="dim">–</span>
  {:else if column.isLasting}<Lasting ms={Number(value)} />
  {:else if column.kind === "age"}<Since ms={Number(value)} />
  {:else}
    <span class:name={column.kind === "name"} class:clamped={href || column.isClamped}>
      {textOf(column, item)}
    </span>
  {/if}
{/snippet}

<div bind:clientWidth={width}>
  <table aria-label={label} {@attach measureText} class:stacked={isStacked} class:dense={isStacked && isDense} class:linked={href}>
    <thead>
      <tr>
        {#each visible as column (column.title)}
          {@const direction = directionOf(column)}
          <th
            scope="col"
            aria-sort={direction}
            class:numeric={isNumeric(column)}
            class:unsortable={!column.value}
            style:width={column.width && !isStacked ? `${column.width * scale}px` : undefined}
          >
            {#if column.value}
              <button type="button" onclick={() => place.filter(parameter, nextOrder(column, order))}>
                {column.title}
                <i class={direction} aria-hidden="true"></i>
              </button>
            {:else}
              <span class:visually-hidden={column.isTitleHidden}>{column.title}</span>
            {/if}
          </th>
        {/each}
      </tr>
    </thead>
    <tbody>
      {#each rows as item, index (keyOf ? keyOf(item) : index)}
        {@const findings = problems?.(item) ?? []}
        <!-- The link in the first cell serves the keyboard. -->
        <tr data-severity={severityOf(findings) || undefined} onclick={(event) => open(event, item)}>
          {#each visible as column, at (column.title)}
            {@const note = column.note?.(item)}
            <td
              class={column.tone?.(item)}
              class:numeric={isNumeric(column)}
              class:labeled={column.keepsLabel}
              data-label={column.isTitleHidden ? "" : column.title}
            >
              <div class={at === 0 ? "first row" : undefined}>
                {#if at === 0 && href}
                  <a href={href(item)}>{@render content(column, item)}</a>
                {:else}
                  {@render content(column, item)}
                {/if}
                {#if at === 0}
                  <Badges {findings} />
                  {#each moved as other (other.title)}<span class="note">{@render content(other, item)}</span>{/each}
                {/if}
                {#if note}<span class="note small dim" class:clamped={href}>{note}</span>{/if}
              </div>
            </td>
          {/each}
        </tr>
      {/each}
    </tbody>
  </table>
  {#if rows.length < items.length}
    <p class="footer row small dim">
      Showing the first {count(rows.length)} of {count(items.length)} rows.
      <button type="button" class="small" onclick={() => place.filter(moreParameter, String(extraRows + MORE_ROWS))}>
        Show more
      </button>
    </p>
  {/if}
  {#if isPartial}
    <p class="footer small dim" data-fact="partial">
      This is only part of the list. Sorting applies only to the {count(items.length)} loaded {items.length === 1 ? "row" : "rows"}.
    </p>
  {/if}
</div>

<style>
  table {
    table-layout: fixed;
  }

  th,
  td {
    position: relative;
    padding: 8px;
    vertical-align: middle;
  }

  th {
    padding-block: 0 4px;
    white-space: nowrap;
  }

  th button {
    gap: 5px;
    max-width: none;
    min-height: 26px;
    margin-inline: -4px;
    padding: 0 4px;
    border: 0;
    background: none;
    color: inherit;
    font: inherit;
  }

  th[aria-sort] {
    color: var(--fg);
    font-weight: 600;
  }

  i {
    width: 7px;
    height: 11px;
    background: var(--control);
    clip-path: polygon(50% 0, 100% 40%, 0 40%, 50% 0, 50% 100%, 0 60%, 100% 60%, 50% 100%);
    opacity: 0.6;
  }

  i.ascending,
  i.descending {
    background: var(--accent);
    clip-path: polygon(50% 20%, 100% 75%, 0 75%);
    opacity: 1;
  }

  i.descending {
    rotate: 180deg;
  }

  table:not(.stacked) .numeric {
    font-variant-numeric: tabular-nums;
    text-align: right;
  }

  table:not(.stacked) .numeric + :not(.numeric) {
    padding-left: 24px;
  }

  .first {
    gap: 2px 8px;
  }

  .first a {
    min-width: 0;
    font-weight: 600;
    text-decoration: none;
  }

  .note {
    display: block;
    flex-basis: 100%;
  }

  /* The detail page has the full text. */
  .clamped {
    display: -webkit-box;
    overflow: hidden;
    -webkit-box-orient: vertical;
    -webkit-line-clamp: 2;
    line-clamp: 2;
  }

  .linked tbody tr {
    cursor: pointer;
  }

  .linked tbody tr:hover {
    background: var(--sunken);
  }

  .linked tr:hover .first a {
    text-decoration: underline;
  }

  tr[data-severity] {
    box-shadow: inset 3px 0 var(--warn);
  }

  tr[data-severity="2"] {
    box-shadow: inset 3px 0 var(--bad);
  }

  .footer {
    padding: 8px 8px 0;
    border-top: 1px solid var(--line);
  }

  /* Without space for the columns, the headers form a row of sort buttons and each cell gets a label. */
  .stacked,
  .stacked :is(thead, tbody, tr) {
    display: block;
  }

  .stacked thead tr {
    display: flex;
    flex-wrap: wrap;
    align-items: baseline;
  }

  .stacked thead tr:has(button)::before {
    content: "Sort by:";
    padding-left: 8px;
    color: var(--fg-2);
    font-size: 12px;
  }

  .stacked .unsortable {
    position: absolute;
    clip-path: inset(50%);
  }

  .stacked tbody tr {
    padding: 6px 0;
    border-top: 1px solid var(--line);
  }

  .stacked td {
    display: grid;
    grid-template-columns: 104px minmax(0, 1fr);
    padding-block: 2px;
    border: 0;
  }

  .stacked td::before {
    content: attr(data-label);
    color: var(--fg-2);
    font-size: 12px;
  }

  .dense tbody tr {
    display: flex;
    flex-wrap: wrap;
    align-items: baseline;
    gap: 0 10px;
  }

  .dense td {
    display: flex;
    gap: 4px;
    padding: 0;
    font-size: 12px;
  }

  .dense td:first-child {
    flex-basis: 100%;
    font-size: 13px;
  }

  .dense td:not(.labeled)::before,
  .dense thead tr:has(button)::before {
    content: none;
  }

  .dense th {
    padding-inline: 0 8px;
  }
</style>
