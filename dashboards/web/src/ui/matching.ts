/** Applies the page's filter to the text that a table shows. */

import { span } from "../lib/format";
import { place } from "../state/place.svelte";
import { ticking } from "../state/ticking.svelte";
import { textOf, valueOf, type Column } from "./table";

/** Whether a text contains the filter, ignoring case and the amount of white space. */
export function isMatch(text: string): boolean {
  return normalized(text).includes(normalized(place.wanted));
}

/** The items whose rows match the filter. `extra` gives a row's texts outside its columns, such as badges. */
export function matching<T>(items: readonly T[], columns: Column<T>[], extra?: (item: T) => string[]): readonly T[] {
  if (!place.wanted) return items;
  return items.filter(
    (item) => columns.some((column) => textsOf(column, item).some(isMatch)) || extra?.(item).some(isMatch),
  );
}

function textsOf<T>(column: Column<T>, item: T): string[] {
  const since = column.kind === "age" && !column.text && valueOf(column, item);
  const text = `${since ? span(ticking.now - Number(since)) : textOf(column, item)} ${column.note?.(item) ?? ""}`;
  // A number that is copied from a log has no separators.
  return column.kind === "number" ? [text, text.replaceAll(",", "")] : [text];
}

function normalized(text: string): string {
  return text.toLowerCase().replace(/\s+/g, " ").trim();
}
