/** The user that this page is logged in as. */

import { logIn, logOut } from "../lib/login";

class Identity {
  isKnown = $state(false);
  /** Whether authentication is on. */
  isOn = $state(false);
  user = $state("");

  constructor() {
    // The login may have been made, or have ended, in another tab.
    document.addEventListener("visibilitychange", () => document.hidden || void this.refresh());
  }

  async refresh(): Promise<void> {
    const answer = await fetch("/v1/auth/whoami").catch(() => undefined);
    if (!answer) return;
    // An invalid cookie is refused.
    const { user, enabled } = answer.ok ? await answer.json() : { user: "", enabled: true };
    this.user = user;
    this.isOn = enabled;
    this.isKnown = true;
  }

  async login(user: string, password: string): Promise<void> {
    await logIn(user, password);
    await this.refresh();
  }

  async logout(): Promise<void> {
    await logOut();
    await this.refresh();
  }
}

export const identity = new Identity();
