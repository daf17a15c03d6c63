/** Streams as async iterators, with flow control, that resume after a broken connection. */

import type { Connection, StreamHandle } from "./connection/connection.ts";
import type { Item, Operation, Params } from "./connection/messages.ts";
import { CoordinatorError, hasCode, invalid } from "./errors.ts";
import { after, backoff, type Timer } from "./time.ts";

const BUFFER_SIZE = 256;
/** Credit counts items, whatever their size. Above this many unread bytes, the stream is paused. */
const BUFFER_BYTES_MAX = 16 * 1024 * 1024;

export interface StreamOptions {
  /** Ends the stream; its iterator then throws the signal's reason. */
  signal?: AbortSignal | undefined;
  /** How many items the cluster may send ahead of the reader. Default: 256. */
  bufferSize?: number | undefined;
}

/** An open stream. Leaving a `for await` loop closes it, and so does closing the client. */
export interface Stream<T> extends AsyncIterableIterator<T>, AsyncDisposable {
  /** End the stream. Unread items are dropped, and a loop over it ends. */
  close(): void;
}

/** Where a source puts what it has received. */
export interface Sink<T> {
  /** Hand a value to the reader; `bytes` is about its size. */
  push(value: T, bytes?: number): void;
  /** Count the credit that the member has used, whether or not the items were pushed. */
  spend(credit: number): void;
}

/** One kind of stream: it knows what has been received, and so where to resume. */
export interface Source<K extends Operation, T> {
  op: K;
  /** Return the request for exactly what has not been received yet. */
  params(credit: number): Params<K>;
  /** Handle the answer to that request. Without this, the first item establishes the stream. */
  opened?(revision: number): void;
  /** Handle an item. Throwing ends the stream. */
  receive(item: Item<K>, sink: Sink<T>): void;
  /** Note that the reader has taken a value. */
  taken?(): void;
  /** Return whether the stream can be opened again after an error that is not temporary. */
  recover?(error: CoordinatorError): boolean;
}

/** Open a stream; resolves once its start is fixed, so that nothing that happens afterwards is missed. */
export async function openStream<K extends Operation, T>(
  connection: Connection,
  source: Source<K, T>,
  options: StreamOptions,
): Promise<Stream<T>> {
  const { signal, bufferSize = BUFFER_SIZE } = options;
  if (!(Number.isSafeInteger(bufferSize) && bufferSize > 0)) throw invalid("bufferSize", "must be a positive integer");
  signal?.throwIfAborted();
  return new Promise((resolve, reject) => {
    const stream: Stream<T> = new ResumingStream(connection, source, bufferSize, signal, {
      resolve: () => resolve(stream),
      reject,
    });
  });
}

interface Opening {
  resolve(): void;
  reject(error: unknown): void;
}

class ResumingStream<K extends Operation, T> implements Stream<T> {
  readonly #connection: Connection;
  readonly #source: Source<K, T>;
  readonly #size: number;
  readonly #cleanUp: () => void;
  readonly #openingTimer: Timer;
  #opening: Opening | undefined;
  #lastError: CoordinatorError | undefined;
  #buffer: { value: T; bytes: number }[] = [];
  #bytes = 0;
  /** How many more items the member may send. */
  #credit = 0;
  #handle: StreamHandle | undefined;
  #timer: Timer | undefined;
  #failures = 0;
  #isPaused = false;
  #isEnded = false;
  /** Thrown once the buffer has been read. */
  #failure: { error: unknown } | undefined;
  #readers: (() => void)[] = [];

  readonly #sink: Sink<T> = {
    push: (value, bytes = 0) => {
      this.#buffer.push({ value, bytes });
      this.#bytes += bytes;
    },
    spend: (credit) => void (this.#credit -= credit),
  };

  constructor(
    connection: Connection,
    source: Source<K, T>,
    size: number,
    signal: AbortSignal | undefined,
    opening: Opening,
  ) {
    this.#connection = connection;
    this.#source = source;
    this.#size = size;
    this.#opening = opening;
    const abort = () => {
      this.#buffer = [];
      this.#fail(signal?.reason);
    };
    signal?.addEventListener("abort", abort);
    const unsubscribe = connection.subscribe(() => connection.state === "closed" && this.#fail(connection.error));
    this.#cleanUp = () => {
      signal?.removeEventListener("abort", abort);
      unsubscribe();
    };
    // Only the first opening has a time limit; an established stream outlasts any outage.
    this.#openingTimer = after(connection.timeoutMs, () => {
      const silence = new CoordinatorError("connection_lost", `no response within ${connection.timeoutMs} ms`);
      this.#fail(connection.obstacle ?? this.#lastError ?? silence);
    });
    this.#open();
  }

  async next(): Promise<IteratorResult<T, undefined>> {
    for (;;) {
      const entry = this.#buffer.shift();
      if (entry) {
        this.#bytes -= entry.bytes;
        this.#source.taken?.();
        this.#regulate();
        return { done: false, value: entry.value };
      }
      if (this.#isEnded) {
        const failure = this.#failure;
        this.#failure = undefined;
        if (failure) throw failure.error;
        return { done: true, value: undefined };
      }
      await new Promise<void>((resolve) => this.#readers.push(resolve));
    }
  }

  async return(): Promise<IteratorResult<T, undefined>> {
    this.close();
    return { done: true, value: undefined };
  }

  close(): void {
    this.#buffer = [];
    this.#failure = undefined;
    this.#end();
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.close();
  }

  #open(): void {
    let wasAccepted = false;
    const params = () => {
      this.#credit = Math.max(1, this.#size - this.#buffer.length);
      return this.#source.params(this.#credit);
    };
    const handlers = {
      opened: (_: unknown, revision: number) => {
        wasAccepted = true;
        this.#source.opened?.(revision);
        if (this.#source.opened) this.#establish();
      },
      item: (item: Item<K>) => this.#onItem(item),
      ended: (error: CoordinatorError) => this.#onEnd(error, wasAccepted),
    };
    this.#handle = this.#connection.stream(this.#source.op, params, handlers, { timeoutMs: Infinity, resumes: true });
  }

  #onItem(item: Item<K>): void {
    try {
      this.#source.receive(item, this.#sink);
    } catch (error) {
      this.#handle?.cancel();
      if (hasCode(error, "unavailable", "no_leader", "stopping", "unauthenticated")) this.#onEnd(error, true);
      else this.#fail(error);
      return;
    }
    this.#failures = 0;
    this.#establish();
    this.#regulate();
    this.#wakeReaders();
  }

  #onEnd(error: CoordinatorError, wasAccepted: boolean): void {
    this.#handle = undefined;
    if (this.#isEnded) return;
    // A new token may bring back a stream that was accepted; if not, the next request is refused.
    const mayBeExpired = wasAccepted && hasCode(error, "unauthenticated", "permission_denied");
    if (error.retryable || mayBeExpired || this.#recovers(error)) {
      if (wasAccepted && error.code === "connection_lost") this.#failures = 0;
      this.#lastError = error;
      this.#timer = after(backoff(++this.#failures), () => this.#open());
    } else this.#fail(error);
  }

  #recovers(error: CoordinatorError): boolean {
    try {
      return this.#source.recover?.(error) ?? false;
    } catch (thrown) {
      this.#fail(thrown);
      return false;
    }
  }

  /** Give the member credit for what has been read, and pause or resume by the size of what has not. */
  #regulate(): void {
    if (this.#isEnded) return;
    const room = this.#size - this.#buffer.length - this.#credit;
    if (this.#isPaused) {
      this.#isPaused = this.#bytes > BUFFER_BYTES_MAX / 2;
      if (!this.#isPaused) this.#open();
    } else if (this.#handle && this.#bytes > BUFFER_BYTES_MAX) {
      this.#handle.cancel();
      this.#handle = undefined;
      this.#isPaused = true;
    } else if (this.#handle && room * 2 >= this.#size) {
      this.#credit += room;
      this.#handle.credit(room);
    }
  }

  #establish(): void {
    clearTimeout(this.#openingTimer);
    this.#opening?.resolve();
    this.#opening = undefined;
  }

  #fail(error: unknown): void {
    if (this.#isEnded) return;
    this.#opening?.reject(error);
    if (!hasCode(error, "client_closed")) this.#failure = { error };
    this.#end();
  }

  #end(): void {
    this.#isEnded = true;
    clearTimeout(this.#timer);
    clearTimeout(this.#openingTimer);
    this.#handle?.cancel();
    this.#cleanUp();
    this.#wakeReaders();
  }

  #wakeReaders(): void {
    for (const wake of this.#readers.splice(0)) wake();
  }
}
