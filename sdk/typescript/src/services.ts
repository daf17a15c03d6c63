/** Service registration and discovery. */

import type { Context, ReadOptions } from "./context.ts";
import { instanceFilter, versionFilter } from "./filters.ts";
import type { Instance as WireInstance } from "./generated/protocol.ts";
import { checkOptions, READ_OPTIONS, STREAM_OPTIONS, toRecord } from "./options.ts";
import { KeptRegistration, type RegisterOptions, type Registration, type Status } from "./registration.ts";
import { openStream, type Source, type Stream, type StreamOptions } from "./streams.ts";

const PAGE_INSTANCES = 1000;
/** What a reference to an instance costs in a buffered list. */
const REFERENCE_BYTES = 8;

/** One instance of a service. */
export interface Instance {
  service: string;
  instance: string;
  address: string;
  port: number;
  tags: string[];
  metadata: Record<string, string>;
  zone: string;
  version: string;
  weight: number;
  status: Status;
  statusReason: string;
  /** The revision of its last change. */
  revision: number;
}

/** Selects instances; all conditions must hold. */
export interface InstanceFilter {
  /** Each must be present, except that `!tag` must be absent. */
  tags?: string[] | undefined;
  metadata?: Record<string, string> | undefined;
  zone?: string | undefined;
  /** One version, or comparisons such as `>=2,<3`. */
  version?: string | undefined;
  /** Default: those that can take traffic, `passing` and `warning`. */
  statuses?: readonly Status[] | "all" | undefined;
}

const FILTER_OPTIONS = { tags: true, metadata: true, zone: true, version: true, statuses: true };

/** The selected instances at a revision, and how they differ from the previous update. */
export interface ServiceUpdate {
  revision: number;
  instances: Instance[];
  /** Those that are new or have changed. */
  changed: Instance[];
  /** Those that are gone or no longer selected. */
  removed: Instance[];
}

/** `client.services`. */
export class Services {
  readonly #context: Context;

  constructor(context: Context) {
    this.#context = context;
  }

  /** Register an instance for as long as the client is open. After a lost session it registers again. */
  async register(service: string, options: RegisterOptions = {}): Promise<Registration> {
    this.#context.sessions.closing.throwIfAborted();
    const registration = new KeptRegistration(this.#context, service, options);
    await registration.start();
    return registration;
  }

  /** List the instances of a service; by default those that can take traffic. */
  async discover(service: string, options: InstanceFilter & ReadOptions = {}): Promise<Instance[]> {
    checkOptions("services.discover", options, { ...FILTER_OPTIONS, ...READ_OPTIONS });
    const { connection, namespace } = this.#context;
    const { tags, zone, version, serializable } = options;
    const metadata = toRecord(options.metadata);
    versionFilter(version); // The member would take `^1.2` for an exact version.
    const statuses = options.statuses === "all" ? ["*"] : options.statuses?.slice();
    const params = { namespace, service, tags, metadata, zone, version, statuses, serializable, limit: PAGE_INSTANCES };
    const instances: Instance[] = [];
    let page = "";
    do {
      const result = await connection.call("services.discover", { ...params, page }, options);
      instances.push(...result.instances.map(toInstance));
      page = result.next;
    } while (page);
    return instances;
  }

  /**
   * Stream the instances of a service: the present ones, then an update for every change. If history was
   * compacted during an outage, one update covers all that was missed.
   */
  async watch(service: string, options: InstanceFilter & StreamOptions = {}): Promise<Stream<ServiceUpdate>> {
    checkOptions("services.watch", options, { ...FILTER_OPTIONS, ...STREAM_OPTIONS });
    const { connection, namespace } = this.#context;
    const matches = instanceFilter(options);
    const selected = new Map<string, Instance>();
    const keyOf = (instance: { service: string; instance: string }) =>
      JSON.stringify([instance.service, instance.instance]);
    let seen = 0;
    let isFirst = true;
    const source: Source<"services.watch", ServiceUpdate> = {
      op: "services.watch",
      params: (credit) => ({ namespace, service, credit, start_revision: seen }),
      receive(item, sink) {
        seen = item.revision;
        sink.spend(1);
        const listed = (item.type === "snapshot" ? item.instances : item.changed).map(toInstance);
        const touched = item.type === "snapshot" ? selected.values() : [...item.removed, ...listed];
        const gone = new Set(Array.from(touched, keyOf));
        const changed: Instance[] = [];
        for (const instance of listed.filter(matches)) {
          const key = keyOf(instance);
          if (selected.get(key)?.revision !== instance.revision) changed.push(instance);
          selected.set(key, instance);
          gone.delete(key);
        }
        const removed = [...gone].flatMap((key) => selected.get(key) ?? []);
        for (const key of gone) selected.delete(key);
        if (!isFirst && !changed.length && !removed.length) return;
        isFirst = false;
        const bytes = selected.size * REFERENCE_BYTES + JSON.stringify(changed).length;
        sink.push({ revision: seen, instances: [...selected.values()], changed, removed }, bytes);
      },
      recover(error) {
        if (error.code === "compacted") seen = 0;
        return error.code === "compacted";
      },
    };
    return openStream(connection, source, options);
  }
}

function toInstance(wire: WireInstance): Instance {
  const { service, instance, address, port, tags, metadata, zone, version, weight, revision } = wire;
  const health = { status: wire.status as Status, statusReason: wire.status_reason };
  return { service, instance, address, port, tags, metadata, zone, version, weight, ...health, revision };
}
