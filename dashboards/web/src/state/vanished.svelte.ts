/** Keeps the services and elections that have lost their last process in the lists of the live ones. */

import type { ElectionInfo, ServiceSummary, VanishedObject } from "coordinator-sdk/protocol";
import { untrack } from "svelte";

import { health } from "./health.svelte";
import { place } from "./place.svelte";

/** An item of a list; `loss` is set only if it has vanished. */
export type Listed<T> = T & { loss?: VanishedObject };

/** The vanished objects to show beside the page's data; none while that is from the past. */
function lossesOf(domain: string): VanishedObject[] {
  return place.isPast ? [] : health.vanished(domain);
}

/** Whether a list may lack some vanished objects, so that its length is not a total. */
export function mayBeIncomplete(domain: string): boolean {
  return lossesOf(domain).length > 0 && health.mayOmitVanished(domain);
}

export function lossOf(domain: string, name: string): VanishedObject | undefined {
  return lossesOf(domain).find((each) => each.name === name);
}

/** Put the vanished services first. They replace their live rows, because a long list is reloaded rarely. */
export function withVanishedServices(live: ServiceSummary[]): Listed<ServiceSummary>[] {
  const empty = { namespace: place.namespace, instances: 0, statuses: {}, tags: [] };
  const lost = lossesOf("services").map((loss) => ({ ...empty, service: loss.name, loss }));
  const names = new Set(lost.map(({ service }) => service));
  return [...lost, ...live.filter(({ service }) => !names.has(service))];
}

/** The same for elections. One whose leaders keep failing is also listed between their terms. */
export function withVanishedElections(live: ElectionInfo[]): Listed<ElectionInfo>[] {
  const empty = { namespace: place.namespace, leader: null, candidates: [], waiting: 0 };
  const lost = lossesOf("elections").map((loss) => ({ ...empty, name: loss.name, loss }));
  const names = new Set(lost.map(({ name }) => name));
  const failing = (place.isPast ? [] : health.on("elections"))
    .filter(({ kind, name }) => kind === "election_failing" && name && !names.has(name))
    .map(({ name }) => live.find((election) => election.name === name) ?? { ...empty, name });
  for (const { name } of failing) names.add(name);
  return [...lost, ...failing, ...live.filter(({ name }) => !names.has(name))];
}

/**
 * Ask what has vanished or returned whenever the number of live objects changes, without waiting for the next poll.
 * `liveCount` returns undefined while they load. To be called while a component is set up.
 */
export function followVanished(liveCount: () => number | undefined): void {
  let previous: number | undefined;
  $effect.pre(() => {
    const current = liveCount();
    if (previous !== undefined && current !== previous) untrack(() => health.catchUp());
    previous = current;
  });
}
