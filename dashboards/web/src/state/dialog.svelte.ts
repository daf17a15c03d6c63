/**
 * The open dialog. The shell shows it, so it stays open whatever happens to the page behind it.
 * Each opening creates its component anew, with the values that the page showed at that moment.
 */

import type { Component } from "svelte";

import { cluster } from "./cluster.svelte";

type Closable = { close: () => void };

class Dialog {
  shown = $state.raw<{ Content: Component<Closable>; props: Closable }>();

  constructor() {
    cluster.onForget(() => (this.shown = undefined));
  }

  open<P extends Closable>(Content: Component<P>, props: Omit<P, "close">): void {
    const close = () => {
      if (this.shown === opened) this.shown = undefined;
    };
    const opened = { Content: Content as unknown as Component<Closable>, props: { ...props, close } };
    this.shown = opened;
  }
}

export const dialog = new Dialog();
