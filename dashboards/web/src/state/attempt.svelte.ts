import { messageOf } from "../lib/errors";

/** Runs a user's action, and tracks whether it is in progress and its last error. */
export class Attempt {
  problem = $state("");
  isBusy = $state(false);

  async run(act: () => Promise<unknown>): Promise<void> {
    this.isBusy = true;
    this.problem = "";
    try {
      await act();
    } catch (error) {
      this.problem = messageOf(error as Error);
    }
    this.isBusy = false;
  }
}
