/** What locks, semaphores and elections have in common: a holder, and a queue of waiters. */

import type { Action, ElectionCandidate, ElectionLeader, GrantDomain, LockWaiter } from "coordinator-sdk/protocol";

import type { Confirmed } from "./destructive";

export type Holder = Omit<ElectionLeader, "value" | "encoding" | "waits_for" | "asked_to_leave"> &
  Partial<Pick<ElectionLeader, "waits_for" | "asked_to_leave">>;

export type Waiter = ElectionCandidate & Partial<LockWaiter>;

export interface Grant<H extends Holder> {
  name: string;
  holder: H | null;
  /** Set if there can be several holders, up to an optional limit; a list may omit the holders. */
  shared?: { limit?: number; taken: number; holders: H[] };
  queue: Waiter[];
  /** The number of waiters, even if `queue` does not list them. */
  waiting: number;
}

export function holdersOf<H extends Holder>(grant: Grant<H> | null | undefined): H[] {
  return grant?.holder ? [grant.holder] : (grant?.shared?.holders ?? []);
}

/** How the grants of a domain are read and ended, and the texts of their page. */
export interface Kind<Info, H extends Holder> {
  /** Any domain with holders, except those whose runs have pages of their own. */
  domain: Exclude<GrantDomain, "jobs" | "schedules">;
  /** Convert the domain's record to a grant. */
  grantOf: (info: Info) => Grant<H>;
  /** Add the objects that have lost their last process to a list. */
  withVanished?: (live: Info[]) => Info[];
  noun: string;
  about: (held: number, waiting: number) => string;
  none: string;
  /** Says that one object has no holder, as in “is not held”. */
  free: string;
  command: string;
  /** The label of the token, or of the number of holders. */
  token: string;
  line?: string;
  holder?: string;
  /** A symbol shown before the holder. */
  mark?: string;
  held?: string;
  waiting?: string;
  nobody?: string;
  changes?: string;
  /** The permission to revoke a grant, and the texts for that action. */
  permission: Action;
  verb: string;
  question: string;
  hasReason: boolean;
  /** Revoke a grant, and return whether its holder still had it. */
  end: (client: Confirmed, name: string, holder: H, reason: string, isShared: boolean) => Promise<boolean>;
}

/** The held objects, followed by the recently used ones that are not among them. */
export function withRecent<T extends { name: string }>(held: T[], recent: T[]): T[] {
  const names = new Set(held.map(({ name }) => name));
  return [...held, ...recent.filter(({ name }) => !names.has(name))];
}
