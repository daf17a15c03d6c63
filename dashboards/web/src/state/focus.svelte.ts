/** Keeps the keyboard focus, which a browser drops when the focused element is moved or removed. */

/**
 * Note the focused element, and return a function that restores a lost focus after an update:
 * to that element, to the button that has replaced it, or else to the page's heading.
 */
export function rememberFocus(): () => void {
  const focused = document.activeElement;
  const parent = focused?.parentElement;
  return async () => {
    if (!(focused instanceof HTMLElement) || focused === document.body) return;
    await Promise.resolve(); // Let the current update finish.
    if (document.activeElement !== document.body) return;
    const candidates = [focused, parent?.querySelector("button"), document.querySelector<HTMLElement>("main h1")];
    candidates.find((element) => element?.isConnected)?.focus({ preventScroll: true });
  };
}

/** Keep the focus whenever a value changes; to be called while a component is set up. */
export function keepFocus(value: () => unknown): void {
  $effect.pre(() => {
    value();
    const restore = rememberFocus();
    restore();
  });
}
