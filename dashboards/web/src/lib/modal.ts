/**
 * Show a dialog modally as soon as it is mounted: `<dialog {@attach modal}>`.
 * The rest of the double click or the held Enter that opened it does not press its buttons.
 */
export function modal(dialog: HTMLDialogElement): void {
  const ignore = (event: Event) => {
    event.preventDefault();
    event.stopPropagation();
  };
  dialog.onkeydown = (event) => {
    if (event.repeat && event.key === "Enter" && !(event.target instanceof HTMLTextAreaElement)) ignore(event);
  };
  dialog.onclick = (event) => {
    if (event.detail > 1 && (event.target as Element).closest("button, label, [type=checkbox]")) ignore(event);
  };
  dialog.showModal();
}
