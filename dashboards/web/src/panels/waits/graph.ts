/** The wait-for graph, laid out in columns with holders before their waiters. */

import type { Awaiting, WaitParty } from "coordinator-sdk/protocol";

import { holderName, ownerNote } from "../../lib/holders";

/** A holder or a waiter. */
export interface Node {
  id: string;
  /** Empty if it adds nothing to the process. */
  owner: string;
  process: string;
  session: string;
  /** What it holds that others wait for. */
  holds: Set<string>;
  /** What it waits for, since when and until when at most. */
  wants: Set<string>;
  sinceMs: number;
  untilMs: number | null;
  /** The nodes that it waits for. */
  behind: Set<Node>;
  /** The number of further waiters for the same thing that block nobody, merged into this node. */
  others: number;
  column: number;
  row: number;
  /** Whether it is on a cycle. */
  isInCircle: boolean;
  /** Whether its process is on a cycle, so far only through different tasks. */
  isNearCircle: boolean;
}

export interface Graph {
  nodes: Node[];
  columns: number;
  rows: number;
}

const COLUMNS_MAX = 12;

export function graphOf(awaited: Awaiting[]): Graph {
  const nodes = new Map<string, Node>();

  function nodeOf(party: WaitParty, id: string): Node {
    let node = nodes.get(id);
    if (!node) {
      node = {
        ...{ id, owner: ownerNote(party), process: holderName(party), session: party.session },
        ...{ holds: new Set(), wants: new Set(), behind: new Set(), sinceMs: 0, untilMs: null },
        ...{ others: 0, column: 0, row: 0, isInCircle: false, isNearCircle: false },
      };
      nodes.set(id, node);
    }
    return node;
  }

  const chained = new Set(awaited.flatMap(({ holders }) => holders.map((holder) => holder.waits_with)));
  for (const { name, holders, waiters, waiting } of awaited) {
    // A holder that waits is identified by that ticket; other holders by session and owner.
    const blockers = holders.map((holder) => nodeOf(holder, holder.waits_with || `${holder.session} ${holder.owner}`));
    for (const blocker of blockers) blocker.holds.add(name);
    // Waiters that hold nothing that others want are merged into the first of them.
    const links = waiters.filter(({ ticket }) => chained.has(ticket));
    const first = waiters.find(({ ticket }) => !chained.has(ticket));
    for (const waiter of first ? [...links, first] : links) {
      const node = nodeOf(waiter, waiter.ticket);
      node.wants.add(name);
      node.sinceMs = waiter.since_ms;
      node.untilMs = waiter.timeout_ms === null ? null : waiter.since_ms + waiter.timeout_ms;
      for (const blocker of blockers) if (blocker !== node) node.behind.add(blocker);
    }
    if (first) nodes.get(first.ticket)!.others += waiting - links.length - 1;
  }
  markCircles([...nodes.values()]);
  return inColumns([...nodes.values()]);
}

/** Mark the nodes that are on a cycle. */
function markCircles(nodes: Node[]): void {
  const bySession = new Map<string, Set<string>>();
  for (const { session, behind } of nodes) {
    const sessions = bySession.get(session) ?? new Set();
    for (const blocker of behind) sessions.add(blocker.session);
    sessions.delete(session);
    bySession.set(session, sessions);
  }
  for (const node of nodes) {
    node.isInCircle = leadsTo(node, ({ behind }) => behind);
    node.isNearCircle =
      !node.isInCircle && leadsTo(node.session, (session) => bySession.get(session)!);
  }
}

function leadsTo<T>(start: T, next: (from: T) => Set<T>): boolean {
  // The loop also visits what it adds to the set.
  const reached = new Set(next(start));
  for (const each of reached) {
    if (each === start) return true;
    for (const further of next(each)) reached.add(further);
  }
  return false;
}

/** Place each node after all that it waits for; nodes on a cycle go where they are first reached. */
function inColumns(nodes: Node[]): Graph {
  for (let pass = 0, isDone = false; !isDone && pass < COLUMNS_MAX; pass++) {
    isDone = true;
    for (const node of nodes) {
      const before = [...node.behind].filter((other) => !other.isInCircle || !node.isInCircle);
      const column = Math.max(-1, ...before.map((other) => other.column)) + 1;
      if (column > node.column && column < COLUMNS_MAX) {
        node.column = column;
        isDone = false;
      }
    }
  }
  // Alternate the columns within a cycle, so that the lines between its nodes are visible.
  nodes.filter((node) => node.isInCircle).forEach((node, at) => (node.column += at % 2));
  nodes.sort((a, b) => a.column - b.column || Number(b.isInCircle) - Number(a.isInCircle));
  const filled: number[] = [];
  for (const node of nodes) {
    const rows = [...node.behind].filter((other) => other.column < node.column).map(({ row }) => row);
    const free = filled[node.column] ?? 0;
    node.row = rows.length ? Math.max(free, Math.min(...rows)) : free;
    filled[node.column] = node.row + 1;
  }
  return { nodes, columns: filled.length, rows: Math.max(0, ...filled.filter(Boolean)) };
}
