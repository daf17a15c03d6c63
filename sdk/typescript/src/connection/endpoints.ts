/** The members' URLs, and the search among them for one that has a leader. */

import { invalid } from "../errors.ts";
import { backoff, now } from "../time.ts";
import type { Params } from "./messages.ts";
import { Socket } from "./socket.ts";

const PROBE_TIMEOUT_MS = 2000;

/** Return an endpoint as an HTTP URL without a trailing slash; undefined if it is not one. */
function normalize(endpoint: string): string | undefined {
  const text = endpoint.includes("://") ? endpoint.trim().replace(/^ws/, "http") : `http://${endpoint.trim()}`;
  if (!/^https?:/.test(text) || !URL.canParse(text)) return undefined;
  const url = new URL(text);
  return url.origin + url.pathname.replace(/\/+$/, "");
}

/** The endpoints that were given and those learned from the cluster, tried in turn. */
export class Endpoints {
  all: readonly string[];
  current: string;
  readonly #given: string[];

  constructor(endpoints: string | readonly string[]) {
    const given = typeof endpoints === "string" ? endpoints.split(",") : (endpoints ?? []);
    this.all = this.#given = [...new Set(given)].map((endpoint) => {
      const url = normalize(endpoint);
      if (!url) throw invalid("endpoints", `${JSON.stringify(endpoint)} is not an http or https URL`);
      return url;
    });
    const [first] = this.#given;
    if (!first) throw invalid("endpoints", "must contain at least one member URL");
    this.current = first;
  }

  /** Replace the learned endpoints. A client that was given only TLS endpoints learns no others. */
  learn(endpoints: readonly string[]): void {
    const isSecure = (url: string) => url.startsWith("https:");
    const learned = endpoints.flatMap((endpoint) => normalize(endpoint) ?? []);
    const allowed = this.#given.every(isSecure) ? learned.filter(isSecure) : learned;
    if (allowed.length) this.all = [...new Set([...this.#given, ...allowed])];
  }

  advance(): void {
    this.current = this.all[(this.all.indexOf(this.current) + 1) % this.all.length] ?? this.current;
  }
}

/** Asks other members whether they have a leader, while the current one has none. */
export class LeaderSearch {
  readonly #probes = new Map<string, { socket?: Socket; until: number; failures: number }>();
  readonly #found: (endpoint: string) => void;

  constructor(found: (endpoint: string) => void) {
    this.#found = found;
  }

  /** Greet each endpoint whose turn has come. They are asked at the same time, as some may hang. */
  poll(endpoints: readonly string[], hello: Params<"hello">, maxPauseMs: number): void {
    for (const endpoint of endpoints) {
      const probe = this.#probes.get(endpoint) ?? { until: 0, failures: 0 };
      this.#probes.set(endpoint, probe);
      if (now() < probe.until) continue;
      const pause = () => {
        probe.socket?.close();
        probe.until = now() + backoff(++probe.failures, maxPauseMs);
      };
      probe.socket?.close();
      probe.until = now() + PROBE_TIMEOUT_MS;
      try {
        probe.socket = new Socket(endpoint, {
          opened: () => probe.socket?.send(JSON.stringify({ id: 1, op: "hello", params: hello, floor: 0 })),
          closed: pause,
          received: (message) => {
            if (message.type === "header") return;
            pause();
            // The probe presents no credential; the client does that after it has moved.
            const isServing =
              message.type === "result" || (message.type === "error" && message.error.code === "unauthenticated");
            if (isServing && !message.header.leaderless_ms) this.#found(endpoint);
          },
        });
      } catch {
        pause(); // A browser refuses some URLs outright.
      }
    }
  }

  stop(): void {
    for (const { socket } of this.#probes.values()) socket?.close();
    this.#probes.clear();
  }
}
