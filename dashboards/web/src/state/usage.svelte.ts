/** Finds out which secondary primitives the selected namespace uses. */

import { untrack } from "svelte";
import { SvelteSet } from "svelte/reactivity";

import { cluster } from "./cluster.svelte";
import { panels, type Panel } from "./panels";
import { place } from "./place.svelte";
import { resource } from "./resource.svelte";
import { session } from "./session.svelte";

const POLL_MS = 15_000;

const seen = new SvelteSet<string>();
cluster.onForget(() => seen.clear());

function keyOf({ name }: Pick<Panel, "name">): string {
  return JSON.stringify([place.namespace, name]);
}

/** Count the current page's primitive as used once the page shows an object, without waiting for the next poll. */
export function markUsedWhen(showsObject: () => boolean): void {
  const name = place.panel;
  $effect(() => {
    // Untracked, because after a change of the namespace the page briefly has the former one's objects.
    if (showsObject()) untrack(() => place.isPast || seen.add(keyOf({ name })));
  });
}

/**
 * Return a test for whether a page's primitive is unused; to be called while a component is set up.
 *
 * A primitive counts as used from its first sighting on, so that short-lived objects do not move the menu.
 */
export function followUsage(): (panel: Panel) => boolean {
  const isUnused = (panel: Panel) => Boolean(panel.isUsed) && !seen.has(keyOf(panel));
  const mayAsk = ({ needs }: Panel) => session.isKnown && (!needs || session.may(needs, "", place.namespace));

  async function check(panel: Panel): Promise<void> {
    const key = keyOf(panel);
    if (await panel.isUsed?.(cluster.client, { namespace: place.namespace, limit: 1, serializable: true })) seen.add(key);
  }

  resource({
    key: () => session.isKnown,
    ask: () => Promise.allSettled(panels.filter(isUnused).filter(mayAsk).map(check)),
    everyMs: POLL_MS,
    isLiveOnly: true,
  });
  return isUnused;
}
