/** Long lists, of which a page loads only the beginning until the user needs the rest. */

import type { Params, Result } from "coordinator-sdk/connection";

import { compareBytes, utf8 } from "../lib/bytes";
import type { Harmless } from "../lib/destructive";
import { cluster } from "./cluster.svelte";
import { health } from "./health.svelte";
import { place } from "./place.svelte";
import { callAllPages, PAGE_ITEMS, read, type Page, type ReadOptions, type Resource } from "./resource.svelte";

type Item = { name?: string; service?: string; topic?: string };

/** Whether the URL has a filter or an order, or asks for all rows. */
export function wantsAllRows(): boolean {
  return place.isPast || [...place.filters.keys()].some((name) => !name.startsWith("more-"));
}

/**
 * Like `read`, but loads only the first page and the objects with a finding,
 * until the URL wants all rows or names an item.
 */
export function readListing<K extends Harmless>(operation: K, options: ReadOptions<K> = {}): Resource<Result<K>> {
  const domain = operation.split(".")[0]!;
  const needsAll = $derived(wantsAllRows() || Boolean(place.name));
  /** A list that fits a page stays on the screen when it is filtered. */
  let isLong = $state(false);

  function troubledAfter(last: string): string[] {
    return last ? health.namesOn(domain).filter((name) => isAfter(name, last)) : [];
  }

  async function load(request: Params<K>): Promise<Result<K>> {
    if (needsAll) return callAllPages(operation, request);
    const call = async (fields: object) => (await cluster.client.call(operation, { ...request, ...fields })) as unknown as Page;
    const page = await call({ limit: PAGE_ITEMS });
    const field = Object.keys(page).find((name) => Array.isArray(page[name]))!;
    const troubled = troubledAfter(page.next).map(async (name) => {
      const found = await call({ [domain === "topics" ? "pattern" : "prefix"]: name, limit: 1 });
      return (found[field] as Item[]).filter((item) => (item.name ?? item.service ?? item.topic) === name);
    });
    page[field] = [page[field], ...(await Promise.all(troubled))].flat();
    isLong = Boolean(page.next);
    return page as unknown as Result<K>;
  }

  const list: Resource<Result<K>> = read(operation, undefined, {
    key: () => needsAll && isLong,
    follows: () => (isLong && !needsAll ? troubledAfter(loadedUpTo(list)) : []),
    load,
    ...options,
  });
  return list;
}

/** The name up to which a list has been loaded; empty if it is complete. */
export function loadedUpTo(list: Resource<unknown>): string {
  return (list.value as Page | undefined)?.next ?? "";
}

/** Whether a list would have the object of this name if it existed. */
export function covers(list: Resource<unknown>, name: string): boolean {
  const last = loadedUpTo(list);
  return !last || !isAfter(name, last);
}

function isAfter(name: string, other: string): boolean {
  return compareBytes(utf8(name), utf8(other)) > 0;
}
