import { read } from "../../state/resource.svelte";

const POLL_MS = 3_000;

/** Poll a list instead of watching it: busy locks and topics change far more often than a summary needs. */
export function polled<K extends "locks.list" | "elections.list" | "topics.list">(operation: K) {
  return read(operation, undefined, { scopes: () => [], everyMs: POLL_MS });
}
