/**
 * The pages. Each is a folder of `panels/` whose `panel.ts` describes it to the rest of the dashboard.
 *
 * `Page.svelte` in that folder is the page; without one, the result of the domain's `list` is shown.
 * `Item.svelte` is the page of one item, at `#/panel/name`.
 */

import type { Action } from "coordinator-sdk/protocol";
import type { Component } from "svelte";

import type { cluster } from "./cluster.svelte";
import { session } from "./session.svelte";

/** The groups of the menu, in order. The first has no heading. */
export const GROUPS = ["Main", "More", "Administration"] as const;

/** A kind of record that the Overview counts, and its label; `domain` if another domain stores it. */
interface Counted {
  kind: string;
  title: string;
  domain?: string;
}

/** The parameters of a list request that reads one item from the member's own state. */
interface Probe {
  namespace: string;
  limit: 1;
  serializable: true;
}

export interface PanelFacts {
  title: string;
  /** Its group in the menu; "More" by default. */
  group?: (typeof GROUPS)[number];
  /** Its position in the group. */
  order?: number;
  /** Its shortcut after `g`; by default a free letter, preferably from its name. */
  letter?: string;
  /** The permission needed to see anything on it. */
  needs?: Action;
  /** Other permissions, each of which is enough as well. */
  orNeeds?: Action[];
  /** For a page of keys, whether the user may read any of them. */
  isReadable?: () => boolean;
  /** Whether it cannot show past revisions, and says so. */
  isLiveOnly?: boolean;
  counts?: Counted | Counted[];
  /** For a secondary primitive, whether the namespace has such an object. If not, the menu collapses the entry. */
  isUsed?: (client: typeof cluster.client, probe: Probe) => Promise<boolean>;
}

export interface Panel extends PanelFacts {
  /** Name of the folder, and of the page in addresses. */
  name: string;
  group: (typeof GROUPS)[number];
  order: number;
  letter: string;
  loadPage: () => Promise<{ default: Component<{ name: string }> }>;
  loadItem?: Panel["loadPage"] | undefined;
}

const DEFAULT_ORDER = 75;
const facts = import.meta.glob<PanelFacts>("../panels/*/panel.ts", {
  eager: true,
  import: "default",
});
const pages = import.meta.glob<Awaited<ReturnType<Panel["loadPage"]>>>("../panels/*/{Page,Item}.svelte");

export const panels = Object.entries(facts)
  .map(([path, panel]) => {
    const folder = path.slice(0, path.lastIndexOf("/"));
    return {
      group: "More",
      order: DEFAULT_ORDER,
      ...panel,
      name: folder.slice(folder.lastIndexOf("/") + 1),
      letter: panel.letter ?? "",
      loadPage: pages[`${folder}/Page.svelte`] ?? (() => import("../ui/Records.svelte")),
      loadItem: pages[`${folder}/Item.svelte`],
    } as Panel;
  })
  .sort((a, b) => GROUPS.indexOf(a.group) - GROUPS.indexOf(b.group) || a.order - b.order);

for (const panel of panels) {
  const letters = [...panel.name, ..."abcdefghijklmnopqrstuvwxyz"];
  panel.letter ||= letters.find((letter) => panels.every((other) => other.letter !== letter)) ?? "";
}

/** Whether the current user may see a page. */
export function isAllowed({ needs, orNeeds = [], isReadable }: Panel): boolean {
  if (isReadable) return isReadable();
  return !needs || [needs, ...orNeeds].some((action) => session.may(action));
}

/** The pages that the current user may see. */
export function allowedPanels(): Panel[] {
  return panels.filter(isAllowed);
}

/** Fetch the code of all pages now, in case the member that serves them goes down. */
export async function prefetch(): Promise<void> {
  for (const panel of panels) await Promise.all([panel.loadPage(), panel.loadItem?.()]);
  document.documentElement.dataset["complete"] = "true";
}

export function panelOf(name: string): Panel | undefined {
  return panels.find((panel) => panel.name === name);
}
