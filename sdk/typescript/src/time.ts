/** The client's clock, and ways to wait. All times are milliseconds. */

import { invalid } from "./errors.ts";
import { builtin, ifAllowed } from "./platform.ts";

/** Smaller differences between the clocks are rounding, which browsers do on purpose. */
const JUMP_MIN_MS = 100;
/** Some systems report their uptime in whole seconds. */
const UPTIME_RESOLUTION_MS = 1000;
/** Longer delays overflow in `setTimeout`, which then fires at once. */
const TIMER_MAX_MS = 2 ** 31 - 1;
const STEP_MS = 100;
/** The most that a blocked event loop, or the slow timers of a background tab, add to a timeout. */
const EXTENSION_MAX_MS = 60_000;
const BACKOFF_MIN_MS = 50;
const BACKOFF_MAX_MS = 5000;

export type Timer = ReturnType<typeof setTimeout>;

/**
 * Build a clock that never goes back, and that counts the time for which the machine was suspended.
 *
 * `monotonic` may stop during a suspend, which then shows as a forward jump of `wall`. Where the system's
 * `uptime` is known, it tells a suspend from a wall clock that was set. Elsewhere every jump counts, so the
 * clock can only be early: a lock may be given up needlessly, but is never trusted for too long.
 */
export function suspendAwareClock(monotonic: () => number, wall: () => number, uptime?: () => number): () => number {
  let wallLead = wall() - monotonic();
  let uptimeLead = uptime ? uptime() - monotonic() : 0;
  let suspended = 0;
  return () => {
    const time = monotonic();
    const jump = wall() - time - wallLead;
    // If the process was paused between the two readings, the monotonic clock has counted that.
    if (Math.abs(jump) >= JUMP_MIN_MS && monotonic() - time < JUMP_MIN_MS / 2) {
      wallLead += jump;
      const confirmed = uptime ? uptime() - time - uptimeLead : Infinity;
      if (uptime) uptimeLead += confirmed;
      const isSet = jump > UPTIME_RESOLUTION_MS && confirmed < JUMP_MIN_MS;
      if (!isSet) suspended += Math.max(0, Math.min(jump, confirmed + UPTIME_RESOLUTION_MS));
    }
    return monotonic() + suspended;
  };
}

const os = builtin("node:os");

/** The time on the client's clock. */
export const now = suspendAwareClock(
  () => performance.now(),
  () => Date.now(),
  os && ifAllowed(() => os.uptime()) ? () => os.uptime() * 1000 : undefined,
);

/** Return a random pause before the next attempt; its bound doubles with each failure. */
export function backoff(failures: number, maxMs = BACKOFF_MAX_MS): number {
  return Math.min(BACKOFF_MIN_MS * 2 ** (failures - 1), maxMs, BACKOFF_MAX_MS) * (0.5 + Math.random() / 2);
}

/** Like `setTimeout`, for delays of any length. */
export function after(ms: number, action: () => void): Timer {
  return setTimeout(action, Math.min(ms, TIMER_MAX_MS));
}

/** Like `after`, but the timer does not keep Node running. */
export function afterInBackground(ms: number, action: () => void): Timer {
  const timer = after(ms, action);
  (timer as { unref?(): void }).unref?.();
  return timer;
}

/** Run `action` once `now()` has reached `time`, and never earlier. Returns how to cancel that. */
export function at(time: number, action: () => void): () => void {
  const start = (): Timer => after(Math.max(1, time - now()), () => (now() < time ? (timer = start()) : action()));
  let timer = start();
  return () => clearTimeout(timer);
}

/**
 * Run `action` once the event loop has run for `ms`. Returns how to cancel that.
 *
 * While the loop is blocked, answers lie unread. So the time is counted in steps, each with the length that it should
 * have had. `action` is told for how long the loop was blocked if that has cut the count short, and otherwise gets 0.
 */
export function afterRunning(ms: number, action: (blockedMs: number) => void): () => void {
  if (ms === Infinity) return () => {};
  const start = now();
  let counted = 0;
  const step = (): Timer => {
    const stepMs = Math.min(ms - counted, STEP_MS);
    return after(stepMs, () => {
      counted += stepMs;
      const blockedMs = now() - start - counted;
      if (counted >= ms) action(0);
      else if (now() - start >= ms + EXTENSION_MAX_MS) action(blockedMs);
      else timer = step();
    });
  };
  let timer = step();
  return () => clearTimeout(timer);
}

/** Describe a blocked event loop as the cause of a failure. */
export function blockedLoop(ms: number): string {
  return `the event loop was blocked or the process was paused for at least ${Math.floor(ms)} ms`;
}

/** Settle like `promise`, or reject with the signal's reason as soon as that aborts. */
export function abortable<T>(promise: Promise<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const abort = () => reject(signal.reason);
    if (signal.aborted) abort();
    else signal.addEventListener("abort", abort, { once: true });
    promise.then(resolve, reject).finally(() => signal.removeEventListener("abort", abort));
  });
}

/** Settle like `promise`, or resolve with undefined after `ms`. Leaves no timer behind. */
export function within<T>(ms: number, promise: Promise<T>): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const timer = after(ms, () => resolve(undefined));
    promise.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

/** Resolve after `ms`, or as soon as the signal aborts. */
export function sleep(ms: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const wake = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", wake);
      resolve();
    };
    const timer = after(ms, wake);
    if (signal.aborted) wake();
    else signal.addEventListener("abort", wake);
  });
}

/** Throw `invalid_request` unless `ms` is a duration or undefined. */
export function checkDuration(field: string, ms: number | undefined): void {
  if (ms !== undefined && !(typeof ms === "number" && ms >= 0)) {
    throw invalid(field, `must be a non-negative number of milliseconds, got ${String(ms)}`);
  }
}
