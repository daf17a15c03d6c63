/** The instances of one service: a stream of changes in the present, a single read in the past. */

import type { StreamHandle } from "coordinator-sdk/connection";
import type { Instance } from "coordinator-sdk/protocol";
import { untrack } from "svelte";

import { cluster } from "../../state/cluster.svelte";
import { place } from "../../state/place.svelte";
import { Resource } from "../../state/resource.svelte";
import { session } from "../../state/session.svelte";
import { Roster, type Listed } from "./roster";

const AGAIN_MS = 1_000;
/** Changes within this interval are rendered together. */
const FRAME_MS = 100;

export function instancesOf(service: string): Resource<Listed> {
  const instances = new Resource<Listed>();
  $effect(() => {
    const { namespace, rev } = place;
    void [cluster.epoch, session.rightsChanges];
    if (!cluster.isLive) return;
    return untrack(() => (rev ? read(instances, namespace, service, rev) : follow(instances, namespace, service)));
  });
  return instances;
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

function read(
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

function follow(instances: Resource<Listed>, namespace: string, service: string): () => void {
  let isOver = false;
  let timer = 0;
  let roster = new Roster();
  let stream: StreamHandle;

  function show(): void {
    timer = 0;
    instances.value = roster.listed();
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

  function begin(): void {
    instances.error = null;
    stream = cluster.client.stream(
      "services.watch",
      { namespace, service },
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
        ended: (error) => {
          if (isOver || error.code === "connection_lost") return;
          if (error.code === "no_leader") void readLocalState();
          else instances.fail(error);
          if (error.code === "permission_denied") clearTimeout(timer);
          else timer = window.setTimeout(begin, AGAIN_MS);
        },
      },
    );
  }

  instances.reload = begin;
  begin();
  return () => {
    isOver = true;
    clearTimeout(timer);
    stream.cancel();
  };
}
