/** Counts, rates and retention of topics, as the pages show them. */

import type { Retention, TopicInfo, TopicMessage } from "coordinator-sdk/protocol";

import { count, exactSpan, plural, size } from "../../lib/format";

export function keeps({ max_age_ms, max_messages, max_bytes }: Retention): string {
  const limits = [
    max_age_ms && exactSpan(max_age_ms),
    max_messages && plural(max_messages, "message"),
    max_bytes && size(max_bytes),
  ];
  return limits.filter(Boolean).join(", ") || "unlimited";
}

/** Add to a polled topic the messages that were published since, up to `newest`. */
export function including(topic: TopicInfo, newest: TopicMessage | undefined): TopicInfo {
  // An older message belongs to a deleted topic of the same name.
  if (!newest || newest.timestamp_ms < topic.created_ms) return topic;
  const added = newest.sequence - topic.last_sequence;
  if (added <= 0) return topic;
  const messages = Math.min(topic.messages + added, topic.retention.max_messages || Infinity);
  const sequences = { first_sequence: newest.sequence - messages + 1, last_sequence: newest.sequence };
  return { ...topic, ...sequences, messages, last_message_ms: newest.timestamp_ms };
}

/** Messages per second, computed from successive counts. */
export class Rates {
  #before = new Map<string, { sequence: number; at: number; rate?: number }>();

  /** Add the counts read at `now`, in milliseconds; return the rates by topic. */
  add(topics: readonly TopicInfo[], now: number): Map<string, number> {
    const rates = new Map<string, number>();
    const known = this.#before;
    this.#before = new Map();
    for (const { topic, last_sequence: sequence } of topics) {
      let reading = known.get(topic) ?? { sequence, at: now };
      const seconds = (now - reading.at) / 1_000;
      if (seconds >= SHORTEST_S) reading = { sequence, at: now, rate: Math.max(0, sequence - reading.sequence) / seconds };
      this.#before.set(topic, reading);
      if (reading.rate !== undefined) rates.set(topic, reading.rate);
    }
    return rates;
  }
}

/** Over a shorter interval, a rate would be noisy. */
const SHORTEST_S = 2;

export function perSecond(rate: number | undefined): string {
  if (rate === undefined) return "";
  return `${rate < 10 ? Number(rate.toFixed(1)) : count(Math.round(rate))}/s`;
}

/** Read `name=value` as one header; none without a name. */
export function headerOf(text: string, separator = /=/): Record<string, string> {
  const at = text.search(separator);
  const name = text.slice(0, Math.max(at, 0)).trim();
  return name ? { [name]: text.slice(at + 1).trim() } : {};
}
