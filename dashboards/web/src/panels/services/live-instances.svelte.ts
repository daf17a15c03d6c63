/**
 * The instances of one service: a stream of changes in the present, a single read in the past.
 *
 * Of a large service, only the first page of the passing instances is loaded, until the URL wants all rows.
 */

import { hasCode, type StreamHandle } from "coordinator-sdk/connection";
import type { Instance } from "coordinator-sdk/protocol";
import { untrack } from "svelte";

import { records } from "../../lib/systemkey";
import { cluster } from "../../state/cluster.svelte";
import { wantsAllRows } from "../../state/listing.svelte";
import { place } from "../../state/place.svelte";
import { PAGE_ITEMS, read, Resource } from "../../state/resource.svelte";
import { session } from "../../state/session.svelte";
import { STATUSES } from "../../ui/statuses";
import { Roster, type Listed } from "./roster";

const AGAIN_MS = 1_000;
/** Each attempt for a part scans the service, even on a member without a leader. */
const PART_AGAIN_MS = 5_000;
/** Changes within this interval are rendered together. */
const FRAME_MS = 100;

/** Follow a service's instances. `total` counts them while only a part is loaded, and is otherwise undefined. */
export function instancesOf(service: string): { instances: Resource<Listed>; total: () => number | undefined } {
  const instances = new Resource<Listed>();
  let isWhole = $state<boolean>();
  const summary = read("services.list", () => ({ prefix: service, limit: 1 }), {
    scopes: () => [records(place.namespace, "services", "instance", service)],
    isWanted: () => !isWhole,
  });
  const counts = $derived(summary.value?.services.find((each) => each.service === service));
  $effect.pre(() => {
    if (wantsAllRows()) isWhole = true;
    else if (!summary.isLoading) isWhole ||= (counts?.statuses["passing"] ?? 0) <= PAGE_ITEMS;
  });
  $effect.pre(() => {
    // A filter must not be applied to a part.
    if (isWhole) instances.value = undefined;
  });
  $effect(() => {
    const { namespace, rev } = place;
    void [cluster.epoch, session.rightsChanges];
    if (!cluster.isLive || isWhole === undefined) return;
    return untrack(() => (rev ? readPast(instances, namespace, service, rev) : follow(instances, namespace, service, !isWhole)));
  });
  return { instances, total: () => (isWhole ? undefined : counts?.instances) };
}

/** Read one instance without the others of its service; undefined if it is not registered. */
export function readInstance({ namespace, service, instance }: Instance): Promise<Instance | undefined> {
  return new Promise((resolve, reject) => {
    const stream = cluster.client.stream(
      "services.watch",
      { namespace, service, instance },
      {
        item: (item) => {
          if (item.type === "snapshot") resolve(item.instances[0]);
          stream.cancel();
        },
        ended: reject,
      },
    );
  });
}

function readPast(
  instances: Resource<Listed>,
  namespace: string,
  service: string,
  revision: number,
): () => void {
  let isOver = false;
  instances.value = undefined;
  instances.reload = () => {
    instances.error = null;
    cluster.client
      .call("services.discover", { namespace, service, revision, statuses: ["*"] })
      .then((answer) => {
        if (!isOver) instances.value = new Roster(answer.instances).listed();
      })
      .catch((error: Error) => {
        if (!isOver) instances.fail(error);
      });
  };
  instances.reload();
  return () => (isOver = true);
}

function follow(instances: Resource<Listed>, namespace: string, service: string, isPartial: boolean): () => void {
  let isOver = false;
  let timer = 0;
  let roster = new Roster();
  let loadedPassing = 0;
  let stream: StreamHandle | undefined;

  function show(): void {
    timer = 0;
    instances.value = roster.listed();
    // Otherwise, the last loaded instance would seem to be the last healthy one.
    if (isPartial && (instances.value.statuses["passing"] ?? 0) < loadedPassing / 2) void beginWithPart();
  }

  function replace(all: Instance[]): void {
    roster = new Roster(all);
    show();
  }

  /** A watch requires a leader, but a member without one still answers reads. */
  async function readLocalState(): Promise<void> {
    if (roster.size) return;
    try {
      const request = { namespace, service, statuses: ["*"], serializable: true };
      const answer = await cluster.client.call("services.discover", request);
      if (!isOver && !roster.size) replace(answer.instances);
    } catch (error) {
      if (!isOver) instances.fail(error as Error);
    }
  }

  async function beginWithPart(): Promise<void> {
    stream?.cancel();
    loadedPassing = 0;
    const discover = (statuses: string[], limit = 0) => cluster.client.call("services.discover", { namespace, service, statuses, limit });
    try {
      const [first, others] = await Promise.all([
        discover(["passing"], PAGE_ITEMS),
        discover(STATUSES.filter((status) => status !== "passing")),
      ]);
      if (isOver) return;
      // The answers may differ in their revision, so an instance can be in both, and the stream starts at the earlier.
      replace([...new Map([...first.instances, ...others.instances].map((each) => [each.instance, each])).values()]);
      loadedPassing = first.instances.length;
      begin(Math.min(first.revision, others.revision));
    } catch (error) {
      if (!isOver) ended(error as Error);
    }
  }

  function ended(error: Error): void {
    if (isOver || hasCode(error, "connection_lost")) return;
    if (hasCode(error, "no_leader")) void readLocalState();
    else instances.fail(error);
    if (hasCode(error, "permission_denied")) clearTimeout(timer);
    else timer = window.setTimeout(instances.reload, isPartial ? PART_AGAIN_MS : AGAIN_MS);
  }

  function begin(start_revision = 0): void {
    instances.error = null;
    stream?.cancel();
    stream = cluster.client.stream(
      "services.watch",
      { namespace, service, start_revision },
      {
        item: (item) => {
          if (item.type === "snapshot") {
            replace(item.instances);
            return;
          }
          for (const instance of item.changed) roster.put(instance);
          for (const instance of item.removed) roster.remove(instance.instance);
          timer ||= window.setTimeout(show, FRAME_MS);
        },
        ended,
      },
    );
  }

  instances.reload = () => void (isPartial ? beginWithPart() : begin());
  instances.reload();
  return () => {
    isOver = true;
    clearTimeout(timer);
    stream?.cancel();
  };
}
