import type { ComponentProps } from "svelte";

import { dialog } from "../state/dialog.svelte";
import Confirm from "./Confirm.svelte";

/** Open a confirmation that has a text, and no fields of its own. */
export function ask(question: Omit<ComponentProps<typeof Confirm>, "close" | "children"> & { text: string }): void {
  dialog.open(Confirm, question);
}
