/**
 * The pages. Each is a folder of `panels/` whose `panel.ts` describes it to the rest of the dashboard.
 *
 * `Page.svelte` beside it is the page; without one, the result of the domain's `list` is shown.
 * `Item.svelte` is the page of one item, at `#/panel/name`.
 */

import type { Action } from "coordinator-sdk/protocol";
import type { Component } from "svelte";

import { session } from "./session.svelte";

export interface PanelFacts {
  title: string;
  /** Its position in the navigation. */
  order?: number;
  /** Its shortcut after `g`; by default a free letter, preferably from its name. */
  letter?: string;
  /** The permission needed to see anything on it. */
  needs?: Action;
  /** Other permissions, each of which is enough as well. */
  orNeeds?: Action[];
  /** Whether it can't show past revisions, and says so. */
  isLiveOnly?: boolean;
  /** The namespace of its records, if it is not the one that is shown. */
  namespace?: string;
  /** The kind of record that the Overview counts, and its label; `domain` if another domain stores them. */
  counts?: { kind: string; title: string; domain?: string };
  /** The search's entry for this page: it puts the text in a filter, or uses it as an item's name. */
  search?: { words: string; filter?: string };
}

export interface Panel extends PanelFacts {
  /** Name of the folder, and of the page in addresses. */
  name: string;
  letter: string;
  loadPage: () => Promise<{ default: Component<{ name: string }> }>;
  loadItem?: Panel["loadPage"] | undefined;
}

const DEFAULT_ORDER = 55;
const facts = import.meta.glob<PanelFacts>("../panels/*/panel.ts", {
  eager: true,
  import: "default",
});
const pages = import.meta.glob<Awaited<ReturnType<Panel["loadPage"]>>>("../panels/*/{Page,Item}.svelte");

export const panels = Object.entries(facts)
  .map(([path, panel]) => {
    const folder = path.slice(0, path.lastIndexOf("/"));
    return {
      ...panel,
      name: folder.slice(folder.lastIndexOf("/") + 1),
      letter: panel.letter ?? "",
      loadPage: pages[`${folder}/Page.svelte`] ?? (() => import("../ui/Records.svelte")),
      loadItem: pages[`${folder}/Item.svelte`],
    } as Panel;
  })
  .sort((a, b) => (a.order ?? DEFAULT_ORDER) - (b.order ?? DEFAULT_ORDER));

for (const panel of panels) {
  const letters = [...panel.name, ..."abcdefghijklmnopqrstuvwxyz"];
  panel.letter ||= letters.find((letter) => panels.every((other) => other.letter !== letter)) ?? "";
}

/** Whether the current user may see a page. */
export function isAllowed({ needs, orNeeds = [] }: Panel): boolean {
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
