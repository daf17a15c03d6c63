/** Makes the changes that the user asks for, and reports what has happened. */

import { Attempt } from "./attempt.svelte";
import { cluster } from "./cluster.svelte";
import { session } from "./session.svelte";

/** A change stays busy for this long, so that a second click neither repeats it nor hits what replaces its button. */
const DOUBLE_CLICK_MS = 500;

/** The result of the last change. */
export const outcome = $state({ text: "" });
cluster.onForget(() => (outcome.text = ""));

export class Change extends Attempt {
  /** Run `act`, which returns a sentence about its result, unless it is running already. Return whether it succeeded. */
  async make(act: () => Promise<string>): Promise<boolean> {
    if (this.isBusy) return false;
    const { user } = session;
    outcome.text = "";
    cluster.client.runningActions++;
    await this.run(async () => {
      const settled = new Promise((resolve) => setTimeout(resolve, DOUBLE_CLICK_MS));
      const text = await act();
      // The next user must not learn what the last one did.
      if (!user || user === session.user || !session.isOn) outcome.text = text;
      await settled;
    });
    cluster.client.runningActions--;
    return !this.problem;
  }
}

/** Fail, and say why, unless a change has had or would have an effect. */
export function requireEffect(hasEffect: unknown, otherwise: string): asserts hasEffect {
  if (!hasEffect) throw new Error(`Nothing was changed: ${otherwise}.`);
}
