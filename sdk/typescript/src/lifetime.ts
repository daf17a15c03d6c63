/** The abort signal of something that is held until a deadline. */

/**
 * Return a controller whose signal calls `refresh` before it reports its state.
 *
 * After a process was paused, its code may run before any timer does. Checking the deadline at each use lets a
 * holder learn of its loss even then.
 */
export function refreshingController(refresh: () => void): AbortController {
  const controller = new AbortController();
  const { signal } = controller;
  let isRefreshing = false;
  for (const name of ["aborted", "reason", "throwIfAborted"]) {
    const get = () => {
      if (!isRefreshing) {
        isRefreshing = true;
        refresh();
        isRefreshing = false;
      }
      return Reflect.get(AbortSignal.prototype, name, signal) as unknown;
    };
    Object.defineProperty(signal, name, { get });
  }
  return controller;
}
