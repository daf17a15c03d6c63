import { readListing } from "../../state/listing.svelte";

const POLL_MS = 3_000;

/** Poll a list instead of watching it: busy locks and topics change far more often than a summary needs. */
export function polled<K extends "locks.list" | "elections.list" | "topics.list">(operation: K) {
  return readListing(operation, { scopes: () => [], everyMs: POLL_MS });
}
