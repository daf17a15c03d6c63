/** Search by name; the member does the matching. */

import type { FoundName } from "coordinator-sdk/protocol";

import { encodeText } from "../lib/bytes";
import { withOwner } from "../lib/holders";
import { partsOf } from "../lib/keynames";
import { cluster } from "./cluster.svelte";
import { panelOf } from "./panels";
import { place } from "./place.svelte";

const LIMIT = 30;

export async function search(text: string): Promise<FoundName[]> {
  const request = { text, namespace: place.namespace, limit: LIMIT };
  return (await cluster.client.call("cluster.search", request)).names;
}

/** How well a name matches the typed text, 0 being best; the member ranks its results the same way. */
export function rankOf(text: string, name: string): number {
  const [typed, word] = [text.toLowerCase(), name.toLowerCase()];
  if (word === typed) return 0;
  return word.startsWith(typed) ? 1 : word.includes(` ${typed}`) ? 2 : 3;
}

/** The noun for a search result, such as `Lock`. */
export function nounOf({ kind, part }: FoundName): string {
  if (kind === "services") return part ? "Instance" : "Service";
  if (kind === "members") return "Member";
  const title = panelOf(kind)?.title ?? kind;
  return title.split(" ")[0] === "Rate" ? "Rate limit" : title.split(" ")[0]!.replace(/(ch)es$|s$/, "$1");
}

/** The details of a search result. For a grant, the member's `about` names only the owner. */
export function hintOf({ kind, part, about, holder_process }: FoundName): string {
  // A process can have several sessions.
  if (kind === "sessions") return [about, part].filter(Boolean).join(" · ");
  return holder_process ? `held by ${withOwner(holder_process, about.replace(/^held by /, ""))}` : about;
}

/** Go to the page of a search result. */
export function goTo({ kind, name, part }: FoundName): void {
  if (kind === "members") place.go("cluster");
  else if (kind === "sessions") place.go(kind, [part]);
  else if (kind === "keys") place.go(kind, partsOf(encodeText(name)));
  else place.go(kind, [name], part ? new URLSearchParams({ instance: part }) : undefined);
}
