/** The instances of one service, kept in order and counted, so that a change needs no pass over all of them. */

import type { Instance } from "coordinator-sdk/protocol";

import { STATUSES } from "../../ui/statuses";

/** The instances that give the same reason for a status. */
export interface Reason {
  status: string;
  reason: string;
  count: number;
  /** The first few of their IDs. */
  examples: string[];
}

/** A service's instances at one moment. */
export interface Listed {
  /** From the worst status to the best, and then by ID. */
  ordered: readonly Instance[];
  statuses: Record<string, number>;
  /** The most frequent first. */
  reasons: Reason[];
}

const EXAMPLES = 8;

/** Sort key: unknown statuses first, then from worst to best. */
export function rank({ status }: Instance): number {
  return Math.max(0, STATUSES.findIndex((name) => name === status));
}

function compare(a: Instance, b: Instance): number {
  return rank(a) - rank(b) || (a.instance < b.instance ? -1 : Number(a.instance > b.instance));
}

export class Roster {
  readonly #ordered: Instance[];
  readonly #byId = new Map<string, Instance>();
  readonly #statuses: Record<string, number> = {};
  readonly #reasons = new Map<string, { status: string; reason: string; ids: Set<string> }>();

  constructor(instances: readonly Instance[] = []) {
    this.#ordered = instances.toSorted(compare);
    for (const instance of instances) this.#count(instance);
  }

  get size(): number {
    return this.#byId.size;
  }

  /** Add an instance, or replace the one with its ID. */
  put(instance: Instance): void {
    this.remove(instance.instance);
    this.#ordered.splice(this.#positionOf(instance), 0, instance);
    this.#count(instance);
  }

  remove(id: string): void {
    const instance = this.#byId.get(id);
    if (!instance) return;
    this.#ordered.splice(this.#positionOf(instance), 1);
    this.#byId.delete(id);
    const { status, status_reason: reason } = instance;
    if (!--this.#statuses[status]!) delete this.#statuses[status];
    const ids = this.#reasons.get(`${status} ${reason}`)?.ids;
    if (ids?.delete(id) && !ids.size) this.#reasons.delete(`${status} ${reason}`);
  }

  /** Return a view that later changes leave alone. It copies references, and nothing else, of each instance. */
  listed(): Listed {
    const reasons = Array.from(this.#reasons.values(), ({ status, reason, ids }) => {
      const examples: string[] = [];
      for (const id of ids) if (examples.push(id) === EXAMPLES) break;
      return { status, reason, count: ids.size, examples };
    });
    reasons.sort((a, b) => b.count - a.count);
    return { ordered: this.#ordered.slice(), statuses: { ...this.#statuses }, reasons };
  }

  #count(instance: Instance): void {
    const { instance: id, status, status_reason: reason } = instance;
    this.#byId.set(id, instance);
    this.#statuses[status] = (this.#statuses[status] ?? 0) + 1;
    if (!reason) return;
    const known = this.#reasons.get(`${status} ${reason}`) ?? { status, reason, ids: new Set() };
    this.#reasons.set(`${status} ${reason}`, known);
    known.ids.add(id);
  }

  #positionOf(instance: Instance): number {
    let [low, high] = [0, this.#ordered.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (compare(this.#ordered[middle]!, instance) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
