/** Logins by cookie: scripts never see the token, and writes also need a CSRF header. */

import { CoordinatorError } from "coordinator-sdk/connection";

/** The header that a write needs in addition to the cookie. */
export const CSRF_HEADER = { "x-coordinator-csrf": "1" };

export async function logIn(user: string, password: string): Promise<void> {
  const answer = await fetch("/v1/auth/login", {
    method: "POST",
    headers: { "content-type": "application/json", ...CSRF_HEADER },
    body: JSON.stringify({ user, password, cookie: true }),
  });
  if (!answer.ok) throw await refusalOf(answer);
}

export async function logOut(): Promise<void> {
  await fetch("/v1/auth/logout", { method: "POST", headers: CSRF_HEADER });
}

/** Convert an HTTP error response to a `CoordinatorError`. */
export async function refusalOf(answer: Response): Promise<CoordinatorError> {
  try {
    const { error } = (await answer.json()) as { error: { code: string; message: string } };
    // The prefix is meant for etcd's clients, which match the whole text.
    return new CoordinatorError(error.code, error.message.replace(/^etcdserver: /, ""));
  } catch {
    return new CoordinatorError("error", `the member responded with HTTP status ${answer.status}`);
  }
}
