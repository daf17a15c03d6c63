/**
 * The login that all tabs share. Its token is in `localStorage`, which belongs to the page's origin, whereas a cookie
 * would go to every port of its host.
 */

import { CoordinatorError } from "coordinator-sdk/connection";

/** The keys in `localStorage` by which a tab tells the others of a new login, and of an unfinished logout. */
export const LOGIN_KEY = "login";
export const LOGOUT_KEY = "logout";
/** Other applications may have used this origin, such as a forwarded port, and many of them store a `token`. */
const TOKEN_KEY = "coordinatorToken";
/** How long a member may take before the next one is asked. */
export const PATIENCE_MS = 15_000;
/** The part of its lifetime after which a token is renewed. The client asks for a new one after half of it. */
const RENEWAL = 0.4;

interface Issued {
  token: string;
  expires_ms: number;
  clock_ms: number;
}

/** Return the token with its times by this machine's clock, unless it has expired. */
export function storedLogin(): { token: string; renewAt: number; expiresAt: number } | undefined {
  const login = JSON.parse(localStorage.getItem(TOKEN_KEY) ?? "null");
  return login && Date.now() < login.expiresAt ? login : undefined;
}

function store({ token, expires_ms, clock_ms }: Issued): void {
  const [now, lifetime] = [Date.now(), expires_ms - clock_ms];
  localStorage.setItem(TOKEN_KEY, JSON.stringify({ token, renewAt: now + lifetime * RENEWAL, expiresAt: now + lifetime }));
}

/** Return the header that identifies the user. `Authorization` may be needed for a proxy's own password. */
export function loginHeader(): Record<string, string> {
  const login = storedLogin();
  return login ? { "x-coordinator-token": login.token } : {};
}

/** Send a request to the first of some members that can serve it. */
async function post(origins: string[], path: string, body?: object): Promise<Response> {
  let failure = new CoordinatorError("connect_failed", `no member is reachable at ${origins.join(", ")}`);
  for (const origin of origins) {
    const answer = await fetch(origin + path, {
      method: "POST",
      credentials: "include", // Another member may require the browser's certificate.
      headers: body ? { "content-type": "application/json" } : loginHeader(),
      body: body ? JSON.stringify(body) : null,
      signal: AbortSignal.timeout(PATIENCE_MS),
    }).catch(() => undefined);
    if (!answer) continue;
    if (answer.ok) return answer;
    failure = await refusalOf(answer);
    if (answer.status < 500) break;
  }
  throw failure;
}

export async function logIn(origins: string[], user: string, password: string): Promise<void> {
  shareLogin(await (await post(origins, "/v1/auth/login", { user, password })).json());
}

/** Make a new login that of all tabs. */
export function shareLogin(issued: Issued): void {
  store(issued);
  localStorage.removeItem(LOGOUT_KEY);
  localStorage.setItem(LOGIN_KEY, String(Math.random()));
}

/** Return the token, after renewing it if that is due. Without a login, the result is empty. */
export async function currentToken(origins: string[]): Promise<string> {
  const login = storedLogin();
  if (login && Date.now() >= login.renewAt && !isLogoutPending()) {
    try {
      const issued = await (await post(origins, "/v1/auth/renew")).json();
      // Another tab may have logged in or out meanwhile.
      if (storedLogin()?.token === login.token) store(issued);
    } catch {
      // The client asks again. Once the token has expired, the user has to log in.
    }
  }
  return storedLogin()?.token ?? "";
}

/** Revoke the login. Until that has succeeded, no tab of the dashboard shows data. */
export async function logOut(origins: string[]): Promise<void> {
  localStorage.setItem(LOGOUT_KEY, "pending");
  if (storedLogin()) await post(origins, "/v1/auth/logout");
  // Another tab may have completed the logout, and then logged in.
  if (isLogoutPending()) localStorage.removeItem(TOKEN_KEY);
  localStorage.removeItem(LOGOUT_KEY);
}

export function isLogoutPending(): boolean {
  return localStorage.getItem(LOGOUT_KEY) !== null;
}

/** Convert an HTTP error response to a `CoordinatorError`. */
export async function refusalOf(answer: Response): Promise<CoordinatorError> {
  try {
    const { error } = (await answer.json()) as { error: { code: string; message: string } };
    return new CoordinatorError(error.code, error.message);
  } catch {
    return new CoordinatorError("error", `the member responded with HTTP status ${answer.status}`);
  }
}
