/**
 * In Node, find the endpoints that are in another zone, from bare TCP handshakes. In a browser, no endpoint is far.
 *
 * Node cannot ask the kernel for a round trip, and a busy event loop notices a connection late. So each round trip is
 * known only within bounds, and an endpoint is far if its lower bound clearly exceeds another's upper bound. Load
 * widens the bounds, which postpones the decision but cannot falsify it.
 */

import { builtin } from "../platform.ts";

/** An endpoint is far if its round trip exceeds this multiple of the shortest by `FAR_MS`. */
const FAR_FACTOR = 1.5;
const FAR_MS = 0.5;
/** One measurement has several round trips, which a burst of traffic cannot span. */
const SAMPLES = 5;
const PAUSE_MS = 50;
/** How often a far endpoint is measured, in case its link was only congested. */
const MEASUREMENTS_MAX = 3;
const SAMPLE_MS_MAX = 1000;
/** How long a handshake is polled without a pause, because timers are too coarse for a short one. */
const POLL_MS = 4;

export interface Bounds {
  atLeastMs: number;
  atMostMs: number;
}

export class Distances {
  readonly #known = new Map<string, Bounds & { measurements: number }>();

  /** Whether an endpoint is known to be clearly farther away than the nearest one. */
  isFar(endpoint: string): boolean {
    const nearestMs = Math.min(...[...this.#known.values()].map(({ atMostMs }) => atMostMs));
    return (this.#known.get(endpoint)?.atLeastMs ?? 0) > FAR_FACTOR * nearestMs + FAR_MS;
  }

  /** Measure the endpoints whose distance is in doubt, unless all are on one host. */
  async measure(endpoints: readonly string[], isWanted: () => boolean): Promise<void> {
    for (const endpoint of this.#known.keys()) if (!endpoints.includes(endpoint)) this.#known.delete(endpoint);
    if (new Set(endpoints.map((one) => new URL(one).hostname)).size < 2) return;
    await Promise.all(endpoints.filter((one) => this.#isInDoubt(one)).map((one) => this.#measure(one, isWanted)));
  }

  #isInDoubt(endpoint: string): boolean {
    const known = this.#known.get(endpoint);
    if (!known) return true;
    if (this.isFar(endpoint)) return known.measurements < MEASUREMENTS_MAX;
    return known.atMostMs > FAR_FACTOR * known.atLeastMs + FAR_MS;
  }

  async #measure(endpoint: string, isWanted: () => boolean): Promise<void> {
    let { atLeastMs = 0, atMostMs = Infinity, measurements = 0 } = this.#known.get(endpoint) ?? {};
    for (let count = 0; count < SAMPLES; count++) {
      const sample = await this.roundTrip(endpoint, isWanted).catch(() => undefined);
      if (!sample) return; // It stays in doubt until the next time.
      // Only the shortest round trip counts, so a sample that the network has delayed is overruled.
      atMostMs = Math.min(atMostMs, sample.atMostMs);
      atLeastMs = Math.min(atMostMs, Math.max(atLeastMs, sample.atLeastMs));
    }
    this.#known.set(endpoint, { atLeastMs, atMostMs, measurements: ++measurements });
  }

  /** Time one TCP handshake; undefined if there is none. Nothing is sent, so the member logs nothing. */
  async roundTrip(endpoint: string, isWanted: () => boolean): Promise<Bounds | undefined> {
    const [net, timers] = [builtin("node:net"), builtin("node:timers/promises")];
    if (!net || !timers) return undefined;
    // At random times, the samples of different endpoints do not wait for each other.
    await timers.setTimeout(PAUSE_MS * (0.5 + Math.random()), undefined, { ref: false });
    if (!isWanted()) return undefined;
    const { hostname, port, protocol } = new URL(endpoint);
    const socket = net.connect(Number(port || (protocol === "https:" ? 443 : 80)), hostname.replace(/^\[|]$/g, ""));
    const startedAt = performance.now();
    let [beforeSending, afterSending, unansweredAt, answeredAt] = [NaN, NaN, 0, NaN];
    socket.unref();
    socket.on("error", () => socket.destroy());
    socket.on("connect", () => (answeredAt = performance.now()));
    socket.on("connectionAttempt", () => {
      beforeSending = performance.now();
      queueMicrotask(() => (afterSending = performance.now()));
    });
    while (socket.connecting && isWanted() && performance.now() < startedAt + SAMPLE_MS_MAX) {
      const at = performance.now();
      // The event loop polls its sockets between two immediates.
      await timers.setImmediate();
      await timers.setImmediate();
      if (!socket.connecting) break;
      unansweredAt = at;
      if (at - (afterSending || startedAt) > POLL_MS) await timers.setTimeout(1, undefined, { ref: false });
    }
    socket.destroy();
    const atMostMs = answeredAt - beforeSending;
    return atMostMs >= 0 ? { atLeastMs: Math.max(0, unansweredAt - afterSending), atMostMs } : undefined;
  }
}
