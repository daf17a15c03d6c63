/**
 * Data that a page loads, and reloads when it changes.
 *
 * A watch with a credit of one event signals a change. It is replaced by a new watch just before each
 * reload, so a flood of changes costs only an occasional reload. A past revision is loaded once.
 * Data that can be patched keeps its watch, and loads only what the changed keys concern.
 */

import { CoordinatorError, hasCode } from "coordinator-sdk/connection";
import type { Params, Result, StreamHandle } from "coordinator-sdk/connection";
import { untrack } from "svelte";

import { bytesOf, type KeyRange } from "../lib/bytes";
import { hasParam } from "../lib/connection";
import type { Harmless } from "../lib/destructive";
import { messageOf } from "../lib/errors";
import { records } from "../lib/systemkey";
import { cluster } from "./cluster.svelte";
import { place } from "./place.svelte";
import { session } from "./session.svelte";

const DEBOUNCE_MS = 120;
/** Slow loads are repeated less often: the cooldown is this multiple of their duration. */
const COOLDOWN_FACTOR = 4;
/** Page size for long lists. */
export const PAGE_ITEMS = 1_000;
/** The factor for lists longer than a page, so that an open tab costs a member next to nothing. */
const LONG_LIST_COOLDOWN_FACTOR = 100;
/** Cooldown per item of a list: reloading a thousand items every second would take 2 % of a core. */
const COOLDOWN_PER_ITEM_MS = 4;
/** After this many changes, data is loaded whole instead of being patched. */
const PATCH_EVENTS_MAX = 1_000;
const RETRY_MS = 1_500;
/** Poll interval for a user without permission to watch. */
const POLL_MS = 5_000;

export interface Options<T> {
  /** What the data depends on besides namespace and revision; called inside an effect. */
  key?: () => unknown;
  /** Load the data; `revision` is 0 for the present. */
  ask: (revision: number) => Promise<T>;
  /** The key ranges whose changes trigger a reload; `space` 1 holds the domains' records. */
  scopes?: () => (KeyRange & { space?: 0 | 1 })[];
  /** Bring a value up to date after these keys have changed; undefined to load it whole. */
  patch?: (value: T, keys: Uint8Array[]) => Promise<T> | undefined;
  /** Whether the page needs the data now; called inside an effect. */
  isWanted?: () => boolean;
  /** Reload at this interval even without a change. */
  everyMs?: number;
  /**
   * For polled data: the live values on the same page that it must agree with, as plain JSON data.
   * The data is reloaded when they change, so that the page does not contradict itself until the next poll.
   */
  follows?: () => unknown;
  /** Whether the data has no history: then the present is loaded even while the past is shown. */
  isLiveOnly?: boolean;
  /** Whether a short answer can take a long scan: then it has the cooldown of a long list. */
  isScan?: boolean;
}

export class Resource<T> {
  value = $state.raw<T | undefined>(undefined);
  error = $state.raw<Error | null>(null);
  /** Reload now. */
  reload: () => void = () => undefined;
  /** Reload as soon as the cooldown allows it and the tab is visible. */
  invalidate: () => void = () => undefined;

  get isLoading(): boolean {
    return this.value === undefined && !this.error;
  }

  /** Record an error. It replaces the value if that is gone, or if the user may no longer see it. */
  fail(error: Error): void {
    if (error instanceof CoordinatorError) error.message = messageOf(error);
    this.error = error;
    if (hasCode(error, "permission_denied", "not_found")) this.value = undefined;
  }
}

type Request<K extends Harmless> = Omit<Params<K>, "namespace" | "revision"> &
  Partial<Params<K>>;

export type ReadOptions<K extends Harmless> = Omit<Partial<Options<Result<K>>>, "ask"> & {
  /** Replaces the loading of all pages. */
  load?: (request: Params<K>) => Promise<Result<K>>;
};

/**
 * Load the result of an operation for the selected namespace and revision.
 *
 * Data with a history is reloaded when a record of its domain changes; other data only with `everyMs`.
 * All pages of a list are joined, unless the request has a `limit`.
 */
export function read<K extends Harmless>(
  operation: K,
  request: () => Request<K> = () => ({}) as Request<K>,
  { load = (params) => callAllPages(operation, params), ...options }: ReadOptions<K> = {},
): Resource<Result<K>> {
  const hasPast = hasParam(operation, "revision");
  const domain = hasParam(operation, "namespace") ? operation.split(".")[0]! : "";
  return resource({
    key: request,
    isLiveOnly: !hasPast,
    ask: (revision) => {
      const common = { ...(domain && { namespace: place.namespace }), ...(hasPast && { revision }) };
      return load({ ...common, ...request() } as Params<K>);
    },
    scopes: () => (hasPast && domain ? [records(place.namespace, domain)] : []),
    ...options,
  });
}

export type Page = Record<string, unknown> & { next: string };

/** Call an operation and join all its pages. Past revisions are not paged. */
export async function callAllPages<K extends Harmless>(operation: K, request: Params<K>): Promise<Result<K>> {
  const { client } = cluster;
  const isPast = "revision" in request && Boolean(request.revision);
  const hasLimit = "limit" in request && Boolean(request.limit);
  if (isPast || hasLimit || !hasParam(operation, "page")) return client.call(operation, request);
  const first = await client.call(operation, { ...request, limit: PAGE_ITEMS });
  const pages = [first as unknown as Page];
  for (let { next } = pages[0]!; next; ({ next } = pages.at(-1)!)) {
    const more = await client.call(operation, { ...request, limit: PAGE_ITEMS, page: next });
    pages.push(more as unknown as Page);
  }
  for (const [name, items] of Object.entries(pages[0]!)) {
    if (Array.isArray(items)) Object.assign(first!, { [name]: pages.flatMap((page) => page[name]) });
  }
  return Object.assign(first!, { next: "" });
}

/** Make a resource; to be called while a component is set up. */
export function resource<T>(options: Options<T>): Resource<T> {
  const result = new Resource<T>();
  let seen = "";
  $effect(() => {
    const rev = options.isLiveOnly ? 0 : place.rev;
    const key = JSON.stringify([options.key?.() ?? null, place.namespace, rev]);
    const isLive = cluster.connection === "live" && (options.isWanted?.() ?? true);
    void [cluster.epoch, session.rightsChanges];
    return untrack(() => {
      if (key !== seen) {
        seen = key;
        result.value = undefined;
        result.error = null;
      }
      return isLive ? follow(result, options, rev) : undefined;
    });
  });
  const followed = $derived(JSON.stringify(options.follows?.()));
  let loadedFor = untrack(() => followed);
  $effect(() => {
    if (followed === loadedFor) return;
    loadedFor = followed;
    untrack(() => result.invalidate());
  });
  return result;
}

function follow<T>(result: Resource<T>, options: Options<T>, rev: number): () => void {
  let isStopped = false;
  let isLoading = false;
  let isDue = false;
  /** The timers for the reload after a change, and for the periodic reload. */
  let changeTimer = 0;
  let periodTimer = 0;
  /** No automatic reload happens before this time. */
  let cooldownUntil = 0;
  /** Duration of the previous load; 0 if it failed. */
  let previousMs = 0;
  let streams: StreamHandle[] = [];
  let mayWatch = true;
  /** The keys that have changed since the value was loaded; undefined if some may be missing. */
  let changedKeys: Uint8Array[] | undefined;

  function reloadSoon(pauseMs = DEBOUNCE_MS): void {
    if (isLoading) isDue = true;
    else changeTimer ||= window.setTimeout(loadIfVisible, withCooldown(pauseMs));
  }

  function reloadAfter(pauseMs: number): void {
    periodTimer ||= window.setTimeout(loadIfVisible, withCooldown(pauseMs));
  }

  /** A background tab reloads when it becomes visible. */
  function loadIfVisible(): void {
    if (document.hidden) isDue = true;
    else void load();
  }

  function withCooldown(pauseMs: number): number {
    return Math.max(pauseMs, cooldownUntil - performance.now());
  }

  function watchFailed(code: string): void {
    changedKeys = undefined;
    if (code === "permission_denied") {
      mayWatch = false;
      if (!isLoading) reloadSoon();
    } else if (cluster.leaderlessMs) reloadAfter(POLL_MS); // Another watch would fail at once.
    else if (code !== "connection_lost") reloadSoon();
  }

  function watch(): void {
    for (const stream of streams) stream.cancel();
    changedKeys = options.patch && !rev && mayWatch ? [] : undefined;
    streams = (rev || !mayWatch ? [] : (options.scopes?.() ?? [])).map((scope) =>
      cluster.client.stream(
        "watch.create",
        { ...scope, credit: options.patch ? PATCH_EVENTS_MAX : 1 },
        {
          item: (item) => {
            if (item.type === "progress") return;
            if (item.type === "events") for (const { kv } of item.events) changedKeys?.push(bytesOf(kv, "key"));
            else changedKeys = undefined;
            reloadSoon();
          },
          ended: (error) => watchFailed(error.code),
        },
      ),
    );
  }

  function patchOrAsk(): Promise<T> {
    const keys = changedKeys?.splice(0) ?? [];
    const mayPatch = keys.length && keys.length < PATCH_EVENTS_MAX && !result.error;
    const patched = mayPatch && result.value !== undefined ? options.patch?.(result.value, keys) : undefined;
    if (!patched) {
      watch();
      return options.ask(rev);
    }
    for (const stream of streams) stream.credit(keys.length);
    return patched;
  }

  function cancelTimers(): void {
    clearTimeout(changeTimer);
    clearTimeout(periodTimer);
    changeTimer = 0;
    periodTimer = 0;
  }

  async function load(): Promise<void> {
    cancelTimers();
    isLoading = true;
    isDue = false;
    const began = performance.now();
    let tookMs = 0;
    let pauseMs = options.everyMs ?? 0;
    try {
      const value = await patchOrAsk();
      if (isStopped) return;
      result.value = value;
      result.error = null;
      tookMs = performance.now() - began;
    } catch (error) {
      if (isStopped) return;
      const refusal = error as Error;
      result.fail(refusal);
      if (!(refusal instanceof CoordinatorError) || isTransient(refusal)) pauseMs = RETRY_MS;
    }
    isLoading = false;
    // A failed or slow load may only have waited for a leader, which costs the member nothing:
    // only two slow loads in a row count as expensive.
    const items = result.error ? 0 : itemsOf(result.value);
    const isWholeLongList = items > PAGE_ITEMS && !(result.value as Page).next;
    const factor = options.isScan || isWholeLongList ? LONG_LIST_COOLDOWN_FACTOR : COOLDOWN_FACTOR;
    const cooldownMs = Math.max(factor * Math.min(previousMs, tookMs), COOLDOWN_PER_ITEM_MS * items);
    cooldownUntil = performance.now() + cooldownMs;
    previousMs = tookMs;
    if (isDue) reloadSoon();
    else if (!rev && (pauseMs || !mayWatch)) reloadAfter(pauseMs || POLL_MS);
  }

  function onVisibilityChange(): void {
    if (!document.hidden && isDue && !isLoading) void load();
  }

  document.addEventListener("visibilitychange", onVisibilityChange);
  result.reload = () => void (isLoading ? (isDue = true) : load());
  // The followed values are live data, whose changes have been debounced already.
  result.invalidate = () => void (isStopped || reloadSoon(0));
  void load();
  return () => {
    isStopped = true;
    cancelTimers();
    document.removeEventListener("visibilitychange", onVisibilityChange);
    for (const stream of streams) stream.cancel();
  };
}

/** The length of the longest list in an answer. */
function itemsOf(value: unknown): number {
  return Math.max(0, ...Object.values(value ?? {}).map((part) => (Array.isArray(part) ? part.length : 0)));
}

function isTransient(refusal: CoordinatorError): boolean {
  return refusal.retryable || ["exhausted", "outcome_unknown"].includes(refusal.code);
}
