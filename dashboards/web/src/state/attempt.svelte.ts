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
      // The prefix is meant for etcd's clients, which match the whole text.
      this.problem = (error as Error).message.replace(/^etcdserver: /, "");
    }
    this.isBusy = false;
  }
}
