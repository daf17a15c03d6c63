/** Keys: `g` and a letter go to a page, `/` to the filter, `?` shows them all, ⌘K the palette. */

import { panels } from "../state/panels";
import { place } from "../state/place.svelte";

const KEY = "single-keys";
const PAIR_MS = 1_200;
const TYPED_IN = "input:not([type=range], [type=radio], [type=checkbox]), textarea, select";

class Keyboard {
  open = $state<"" | "palette" | "sheet">("");
  /** Keys without a modifier; some screen readers and speech input want them off. */
  hasSingleKeys = $state(localStorage.getItem(KEY) !== "off");

  #leadAt = 0;

  setSingleKeys(isOn: boolean): void {
    this.hasSingleKeys = isOn;
    localStorage.setItem(KEY, isOn ? "on" : "off");
  }

  press = (event: KeyboardEvent): void => {
    if ((event.metaKey || event.ctrlKey) && event.key.toLowerCase() === "k") {
      event.preventDefault();
      this.open = this.open === "palette" ? "" : "palette";
      return;
    }
    const isPlain = !event.metaKey && !event.ctrlKey && !event.altKey;
    const isTyping = event.target instanceof HTMLElement && event.target.closest(TYPED_IN);
    if (!this.hasSingleKeys || !isPlain || isTyping) return;
    // Not `open`: a dialog gets its close event a moment after closing, and a key may come in between.
    if (document.querySelector("dialog[open]")) return;
    if (Date.now() - this.#leadAt < PAIR_MS) {
      this.#leadAt = 0;
      const panel = panels.find(({ letter }) => letter === event.key);
      if (panel) {
        event.preventDefault();
        place.go(panel.name);
      }
    } else if (event.key === "g") this.#leadAt = Date.now();
    else if (event.key === "?") this.open = "sheet";
    else if (event.key === "/") focusFilter(event);
    else if (event.key === "[" || event.key === "]") {
      dispatchEvent(new CustomEvent("step", { detail: event.key === "[" ? -1 : 1 }));
    }
  };
}

function focusFilter(event: Event): void {
  const element = document.querySelector<HTMLElement>("[data-filter]");
  if (!element) return;
  event.preventDefault();
  element.focus();
}

export const keyboard = new Keyboard();
