/** The user that this page is logged in as. */

import { logIn, loginHeader, logOut } from "../lib/login";

class Identity {
  isKnown = $state(false);
  /** Whether authentication is on. */
  isOn = $state(false);
  user = $state("");

  constructor() {
    // The login may have been made, or have ended, in another tab.
    document.addEventListener("visibilitychange", () => document.hidden || void this.refresh());
    addEventListener("storage", () => void this.refresh());
  }

  async refresh(): Promise<void> {
    const answer = await fetch("/v1/auth/whoami", { headers: loginHeader() }).catch(() => undefined);
    if (!answer) return;
    // An invalid token is refused.
    const { user, enabled } = answer.ok ? await answer.json() : { user: "", enabled: true };
    // The page may show responses that the next user must not see.
    if (this.user && user !== this.user) location.reload();
    this.user = user;
    this.isOn = enabled;
    this.isKnown = true;
  }

  async login(user: string, password: string): Promise<void> {
    await logIn([location.origin], user, password);
    await this.refresh();
  }

  async logout(): Promise<void> {
    await logOut([location.origin]);
    await this.refresh();
  }
}

export const identity = new Identity();
