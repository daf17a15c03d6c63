/** The current findings and the last hour's events, as the connected member reports them. */

import type { ClusterEvent, ClusterFinding } from "coordinator-sdk/protocol";

import { cluster } from "./cluster.svelte";

const POLL_MS = 5_000;
const HOUR_MS = 3_600_000;

class Health {
  /** The worst first. */
  findings = $state.raw<readonly ClusterFinding[]>([]);
  /** The newest first. */
  events = $state.raw<readonly ClusterEvent[]>([]);
  /** Start of the period that the events cover; 0 before the first answer. */
  sinceMs = $state(0);

  #epoch = 0;
  #isLoading = false;

  constructor() {
    setInterval(() => void this.refresh(), POLL_MS);
    document.addEventListener("visibilitychange", () => void this.refresh());
  }

  /** Findings that affect everything, shown on every page. */
  get outages(): readonly ClusterFinding[] {
    return this.findings.filter(({ level }) => level === "bad");
  }

  get warnings(): readonly ClusterFinding[] {
    const isLeaderless = this.findings.some(({ kind }) => kind === "no_leader");
    // The `no_leader` finding already names the missing members.
    return this.findings.filter(
      ({ kind, level }) => level !== "bad" && !(isLeaderless && kind === "member_lost"),
    );
  }

  /** Poll the member. Fetches only new events, except after a reconnect: each member has its own. */
  async refresh(): Promise<void> {
    if (this.#isLoading || document.hidden || !cluster.isLive) return;
    this.#isLoading = true;
    const { client, epoch } = cluster;
    const isSameConnection = epoch === this.#epoch;
    const after = isSameConnection ? (this.events[0]?.id ?? 0) : 0;
    try {
      const [wrong, happened] = await Promise.all([
        client.call("cluster.findings", {}),
        client.call("cluster.events", { after }),
      ]);
      this.findings = wrong.findings;
      this.sinceMs = Math.max(happened.since_ms, happened.time_ms - HOUR_MS);
      this.#mergeEvents(isSameConnection ? this.events : [], happened.events);
      this.#epoch = epoch;
    } catch {
      // Without permission or connection, keep the previous data.
    } finally {
      this.#isLoading = false;
    }
  }

  #mergeEvents(known: readonly ClusterEvent[], newer: ClusterEvent[]): void {
    const repeated = new Set(newer.map(identity));
    const kept = known.filter(
      (event) => event.time_ms >= this.sinceMs && !repeated.has(identity(event)),
    );
    if (newer.length || kept.length !== known.length) this.events = [...newer.reverse(), ...kept];
  }
}

/** Identifies an event across repetitions, each of which gets a new id. */
function identity({ kind, domain, namespace, name, first_ms }: ClusterEvent): string {
  return JSON.stringify([kind, domain, namespace, name, first_ms]);
}

export const health = new Health();
