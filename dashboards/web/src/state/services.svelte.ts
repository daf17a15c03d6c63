/** The services of the namespace with their counts. After a change, only the affected services are read again. */

import type { Result } from "coordinator-sdk/connection";

import { records, unpack } from "../lib/systemkey";
import { cluster } from "./cluster.svelte";
import { readListing } from "./listing.svelte";
import { place } from "./place.svelte";
import { hideResolvedOutages } from "./resolved";
import type { Resource } from "./resource.svelte";
import { followVanished } from "./vanished.svelte";

type Summaries = Result<"services.list">;

/** If more services than this have changed, one request for all is cheaper. */
const PATCHED_MAX = 100;

/** To be called while a component is set up. */
export function serviceSummaries(): Resource<Summaries> {
  const summaries = readListing("services.list", {
    scopes: () => [records(place.namespace, "services", "instance")],
    patch: (known, keys) => {
      // The key of an instance is: namespace, "services", "instance", service, ID.
      const names = new Set(keys.map((key) => String(unpack(key)[3])));
      return known.next || names.size > PATCHED_MAX ? undefined : patched(known, names);
    },
  });
  hideResolvedOutages((name) => summaries.value?.services.find(({ service }) => service === name)?.statuses);
  followVanished(() => summaries.value?.services.length);
  return summaries;
}

async function patched(known: Summaries, names: Set<string>): Promise<Summaries> {
  const { namespace } = place;
  const current = await Promise.all(
    Array.from(names, async (prefix) => {
      const { services } = await cluster.client.call("services.list", { namespace, prefix, limit: 1 });
      return services.filter(({ service }) => service === prefix);
    }),
  );
  const services = [...known.services.filter(({ service }) => !names.has(service)), ...current.flat()];
  return { ...known, services: services.sort((a, b) => (a.service < b.service ? -1 : 1)) };
}
