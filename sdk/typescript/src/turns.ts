/** Keeps the requests for one name in the order of their calls, whatever each has to wait for first. */

import { ignore } from "./errors.ts";

export class Turns {
  /** For each name, the functions that begin its turns. The first turn has begun. */
  readonly #queues = new Map<string, Set<() => void>>();

  /** Take a turn, which begins once all earlier ones have ended. Call `end` once, even if it has not begun. */
  take(name: string): { begun: Promise<void>; end(): void } {
    const queue = this.#queues.get(name) ?? new Set();
    const advance = () => {
      const [beginFirst] = queue;
      if (beginFirst) beginFirst();
      else this.#queues.delete(name);
    };
    let begin = ignore;
    const begun = new Promise<void>((resolve) => (begin = resolve));
    this.#queues.set(name, queue.add(begin));
    advance();
    const end = () => {
      queue.delete(begin);
      advance();
    };
    return { begun, end };
  }
}
