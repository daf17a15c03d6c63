/** The newest messages of a topic, as many as are worth showing; the rest is counted. */

import type { StreamHandle } from "coordinator-sdk/connection";
import type { TopicMessage } from "coordinator-sdk/protocol";

import { cluster } from "../../state/cluster.svelte";

/** The stream's credit; together with the pace it bounds the intake. */
const AHEAD = 100;
const PACE_MS = 200;
/** A tail that is this many messages behind skips to the end. */
const SKIP = 2_000;
const AGAIN_MS = 1_000;

export class TopicTail {
  messages = $state.raw<TopicMessage[]>([]);
  isPaused = $state(false);
  /** Messages that were not shown: there were too many, or the tail was paused. */
  dropped = $state(0);
  error = $state("");
  limit = $state(100);

  #waiting: TopicMessage[] = [];
  #owed = 0;
  #sequence = 0;

  constructor(
    private readonly namespace: string,
    private readonly topic: string,
  ) {}

  /** Follow until the returned function is called; `last` returns the topic's newest sequence. */
  follow(last: () => number): () => void {
    let stream: StreamHandle | undefined;
    let again = 0;
    let isOver = false;
    const begin = (start: string): void => {
      this.#owed = 0;
      stream = cluster.client.stream(
        "topics.subscribe",
        {
          ...{ namespace: this.namespace, pattern: this.topic, credit: AHEAD, name: "dashboard" },
          ...{ start, position: this.#sequence + 1 },
        },
        {
          item: (item) => {
            this.error = "";
            if (item.type === "messages") {
              this.#owed += item.messages.length;
              this.#take(item.messages);
            } else if (item.type === "truncated") this.#sequence = item.first_sequence - 1;
          },
          ended: (error) => {
            if (isOver || error.code === "connection_lost") return;
            this.error = error.message;
            if (error.code === "no_leader" && this.#sequence < last()) void this.#readLocalState();
            if (error.code === "permission_denied") this.restart();
            else again = window.setTimeout(resume, AGAIN_MS);
          },
        },
      );
    };
    const resume = (): void => begin(last() ? "sequence" : "latest");
    const pace = (): void => {
      this.#show();
      if (!this.#owed) return;
      const behind = last() - this.#sequence;
      if (behind > SKIP) {
        stream?.cancel();
        this.dropped += behind;
        begin("latest");
      } else {
        stream?.credit(this.#owed);
        this.#owed = 0;
      }
    };
    // Start with the newest stored messages, so that there is something to see.
    this.#sequence ||= Math.max(0, last() - this.limit);
    resume();
    const timer = window.setInterval(pace, PACE_MS);
    return () => {
      isOver = true;
      clearInterval(timer);
      clearTimeout(again);
      stream?.cancel();
    };
  }

  /** A subscription requires a leader, but a member without one still answers reads. */
  async #readLocalState(): Promise<void> {
    const request = { namespace: this.namespace, topic: this.topic, first: this.#sequence + 1, serializable: true };
    const answer = await cluster.client.call("topics.read", request).catch(() => undefined);
    this.#take(answer?.messages.filter(({ sequence }) => sequence > this.#sequence) ?? []);
  }

  #take(messages: TopicMessage[]): void {
    this.#sequence = messages.at(-1)?.sequence ?? this.#sequence;
    if (this.isPaused) this.dropped += messages.length;
    else this.#waiting.push(...messages);
  }

  #show(): void {
    if (!this.#waiting.length) return;
    const fresh = this.#waiting.reverse();
    this.#waiting = [];
    this.messages = [...fresh, ...this.messages].slice(0, this.limit);
  }

  /** Forget all messages, so that the next `follow` begins with the newest stored ones. */
  restart(): void {
    this.clear();
    this.#waiting = [];
    this.#sequence = 0;
    this.isPaused = false;
  }

  clear(): void {
    this.messages = [];
    this.dropped = 0;
  }
}
