/** Show a dialog modally as soon as it is mounted: `<dialog {@attach modal}>`. */
export function modal(dialog: HTMLDialogElement): void {
  dialog.showModal();
}
