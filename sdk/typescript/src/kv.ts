/** Keys, and watches of them. */

import { type Data, decodeText, encode, toBytes, withBytes } from "./bytes.ts";
import { NO_ID, type Params } from "./connection/messages.ts";
import type { Context, ReadOptions } from "./context.ts";
import { CoordinatorError, invalid } from "./errors.ts";
import type { KeyValue, Txn } from "./generated/protocol.ts";
import { guarded, type WriteOptions } from "./grants.ts";
import { checkOptions, READ_OPTIONS, STREAM_OPTIONS, WRITE_OPTIONS } from "./options.ts";
import { checkSession, type Session } from "./sessions.ts";
import { openStream, type Source, type Stream, type StreamOptions } from "./streams.ts";

const PAGE_KEYS = 1000;

/** One version of a key. */
export interface Entry {
  key: string;
  value: string;
  /** The value as bytes. */
  readonly bytes: Uint8Array;
  createRevision: number;
  /** The revision of its last change. */
  modRevision: number;
  /** How often it has been written since it was created. */
  version: number;
  /** The session or lease that it ends with. */
  session: string | undefined;
}

/** One change of one key. A deletion has an empty value. */
export interface KeyEvent extends Entry {
  type: "put" | "delete";
  revision: number;
}

export interface GetOptions extends ReadOptions {
  /** Read the state at this past revision. */
  revision?: number | undefined;
}

export interface ChangeOptions extends WriteOptions {
  /** Write only if this is the key's `modRevision`, or 0 and it does not exist; otherwise fail with `conflict`. */
  ifRevision?: number;
}

export interface PutOptions extends ChangeOptions {
  /** Delete the key when this session ends. */
  session?: Session | undefined;
}

export interface DeleteOptions extends ChangeOptions {
  /** Delete all keys that begin with the given one. */
  prefix?: boolean | undefined;
}

export interface WatchOptions extends StreamOptions {
  /** Watch all keys that begin with the given one. */
  prefix?: boolean | undefined;
  /** The first revision to report. Default: the next. */
  startRevision?: number | undefined;
}

/** `client.kv`. Keys belong to no namespace. */
export class KV {
  readonly #context: Context;

  constructor(context: Context) {
    this.#context = context;
  }

  /** Read a key; undefined if it does not exist. */
  async get(key: string, options: GetOptions = {}): Promise<Entry | undefined> {
    checkOptions("kv.get", options, { ...READ_OPTIONS, revision: true });
    const { kvs } = await this.#read({ key, revision: options.revision }, options);
    return kvs[0] && toEntry(kvs[0]);
  }

  /** Read all keys with a prefix, in order and at one revision. Watch from `revision + 1` to miss nothing. */
  async list(prefix: string, options: GetOptions = {}): Promise<{ entries: Entry[]; revision: number }> {
    checkOptions("kv.list", options, { ...READ_OPTIONS, revision: true });
    const entries: Entry[] = [];
    let params: Params<"kv.range"> = { ...toRange(prefix, true), limit: PAGE_KEYS, revision: options.revision };
    for (;;) {
      const page = await this.#read(params, options);
      const revision = params.revision || page.revision;
      entries.push(...page.kvs.map(toEntry));
      const last = page.kvs.at(-1);
      if (!page.more || !last) return { entries, revision };
      const [key, key_encoding] = encode("key", Uint8Array.of(...toBytes(last.key, last.key_encoding), 0));
      params = { ...params, key, key_encoding, revision };
    }
  }

  /** Write a key. */
  async put(key: string, data: Data, options: PutOptions = {}): Promise<{ revision: number }> {
    checkOptions("kv.put", options, { ...WRITE_OPTIONS, ifRevision: true, session: true });
    const [value, encoding] = encode("value", data);
    const put = { key, value, encoding, lease: checkSession(options.session)?.id };
    const { revision } =
      options.ifRevision === undefined
        ? await guarded(options.guard, (guard) => this.#context.connection.call("kv.put", { ...put, guard }, options))
        : await this.#changeIf(key, [{ type: "put", ...put }], options);
    return { revision };
  }

  /** Delete a key, or all keys with a prefix. */
  async delete(key: string, options: DeleteOptions = {}): Promise<{ revision: number; deleted: number }> {
    checkOptions("kv.delete", options, { ...WRITE_OPTIONS, ifRevision: true, prefix: true });
    if (options.prefix && key === "") throw invalid("key", "must not be empty, because that would delete all keys");
    const range = toRange(key, options.prefix);
    if (options.ifRevision === undefined) {
      const { revision, deleted } = await guarded(options.guard, (guard) =>
        this.#context.connection.call("kv.delete", { ...range, guard }, options),
      );
      return { revision, deleted };
    }
    if (options.prefix) throw invalid("ifRevision", "cannot be combined with prefix");
    const { revision } = await this.#changeIf(key, [{ type: "delete", key }], options);
    return { revision, deleted: options.ifRevision ? 1 : 0 };
  }

  /** Stream every change of a key or prefix, once and in order. Fails with `compacted` if that history is gone. */
  async watch(key: string, options: WatchOptions = {}): Promise<Stream<KeyEvent>> {
    checkOptions("kv.watch", options, { ...STREAM_OPTIONS, prefix: true, startRevision: true });
    const range = toRange(key, options.prefix);
    let next = options.startRevision ?? 0;
    const source: Source<"watch.create", KeyEvent> = {
      op: "watch.create",
      // Progress notices keep the resume point of a quiet watch ahead of compaction.
      params: (credit) => ({ ...range, credit, start_revision: next, progress: true }),
      opened: (revision) => void (next ||= revision + 1),
      receive(item, sink) {
        if (item.type === "cancelled") {
          throw new CoordinatorError(item.code, item.message, { compact_revision: item.compact_revision });
        }
        for (const { type, kv } of item.type === "events" ? item.events : []) {
          sink.spend(1);
          if (kv.mod_revision < next) continue;
          sink.push(Object.assign(toEntry(kv), { type, revision: kv.mod_revision }), kv.key.length + kv.value.length);
        }
        next = Math.max(next, item.revision + 1);
      },
    };
    return openStream(this.#context.connection, source, options);
  }

  /** Even a member that lags must not answer from before what this client has seen. */
  #read(params: Params<"kv.range">, options: ReadOptions) {
    const { connection } = this.#context;
    const freshness = { serializable: options.serializable, min_revision: connection.revision };
    return connection.call("kv.range", { ...params, ...freshness }, options);
  }

  async #changeIf(key: string, success: Txn["success"], options: ChangeOptions): Promise<{ revision: number }> {
    const compare: Txn["compare"] = [{ key, target: "mod", result: "equal", number: options.ifRevision }];
    const result = await guarded(options.guard, (guard) =>
      this.#context.connection.call("kv.txn", { compare, success, guard }, options),
    );
    if (result.succeeded) return result;
    const problem = options.ifRevision ? `is not at revision ${options.ifRevision}` : "already exists";
    throw new CoordinatorError("conflict", `key ${JSON.stringify(key)} ${problem}`, { key });
  }
}

/** Return the range of one key, or of all keys that begin with it. */
function toRange(key: string, isPrefix: boolean | undefined) {
  if (typeof key !== "string") throw invalid("key", "must be a string");
  if (!isPrefix) return { key };
  if (!key) return { key: "\0", range_end: "\0" };
  // The last byte can't overflow, as UTF-8 has no 0xff.
  const end = toBytes(key).map((byte, index, all) => (index === all.length - 1 ? byte + 1 : byte));
  const [range_end, range_end_encoding] = encode("key", end);
  return { key, range_end, range_end_encoding };
}

function toEntry(kv: KeyValue): Entry {
  const entry = {
    key: kv.key,
    value: kv.value,
    createRevision: kv.create_revision,
    modRevision: kv.mod_revision,
    version: kv.version,
    session: kv.lease === NO_ID ? undefined : kv.lease,
  };
  return withBytes(decodeText(entry, "key", kv.key_encoding), "value", kv.encoding);
}
