/** The client's connection, set up for a page that stays open through outages. */

import { type CallOptions, Connection, CoordinatorError, type Credentials, hasCode } from "coordinator-sdk/connection";
import type { Header, Operation, Params, ParamsSource, Result } from "coordinator-sdk/connection";
import { CHANGES, OPERATIONS_WITH } from "coordinator-sdk/protocol";

import { currentToken, loginHeader, PATIENCE_MS, refusalOf, shareLogin, storedLogin } from "./login";

/** How long a call that needs a leader waits for one, before the page says that there is none. */
const LEADERLESS_TIMEOUT_MS = 3_000;
const OLDER_MEMBER = "This member runs an older release than the dashboard. Finish the upgrade, or use coordctl.";

/** Whether a member does not know an operation or a field. A load balancer or a failover can lead to such a member. */
function isFromOlderMember(error: unknown): boolean {
  const isUnknownField = hasCode(error, "invalid_request") && error.message.endsWith("Extra inputs are not permitted");
  return isUnknownField || hasCode(error, "unknown_operation");
}

/** Whether an operation has one of the common parameters. */
export function hasParam(operation: Operation, name: keyof typeof OPERATIONS_WITH): boolean {
  return OPERATIONS_WITH[name].includes(operation);
}

/** Return the credential of the login that the tabs share, if there is one. */
function sharedCredentials(origins: () => string[]): Credentials {
  return storedLogin() ? { token: () => currentToken(origins()) } : {};
}

export class PageConnection extends Connection {
  /** The origin of the member that greeted the page last. Unlike `endpoint`, it is never an untried address. */
  origin = location.origin;
  /** How many of the user's actions are running. Their reads time out, so that an action ends during an outage. */
  runningActions = 0;
  /** Without credentials, the client reconnects by itself after a refusal. */
  #hasLogin = storedLogin() !== undefined;

  constructor(onHeader: (header: Header) => void) {
    const credentials = sharedCredentials(() => this.origins);
    super({ endpoints: location.origin, agent: "dashboard", followCluster: true, onHeader, ...credentials });
    this.subscribe(() => {
      if (this.hello) this.origin = new URL(this.endpoint).origin;
    });
  }

  /** The members that may get a secret over HTTP. An untried URL may lead to another program. */
  get origins(): string[] {
    // Without TLS, another program may also have replaced the member that greeted the page last.
    const secure = this.origin.startsWith("https:") ? [this.origin] : [];
    const urls = [...(this.hello ? [this.endpoint] : []), location.origin, ...secure];
    return [...new Set(urls.map((url) => new URL(url).origin))];
  }

  /** Connect again, by default with the login that the tabs share. */
  override login(credentials = sharedCredentials(() => this.origins), timeoutMs?: number): Promise<void> {
    this.#hasLogin = Object.keys(credentials).length > 0;
    return super.login(credentials, timeoutMs);
  }

  /** Log in over the WebSocket, which first checks that a learned URL leads to this cluster, and share the token. */
  async exchange(user: string, password: string): Promise<void> {
    await this.login({ user, password }, PATIENCE_MS);
    shareLogin(await this.call("auth.login", { user, password }, { timeoutMs: PATIENCE_MS }));
  }

  /** Read a path over HTTP from the member in use. */
  async get(path: string): Promise<Response> {
    const answer = await fetch(this.origins[0] + path, { credentials: "include", headers: loginHeader() });
    if (!answer.ok) throw await refusalOf(answer);
    return answer;
  }

  /** Call an operation. While the member has no leader, reads are answered from its own state. */
  override call<K extends Operation>(op: K, params: ParamsSource<K>, options: CallOptions = {}): Promise<Result<K>> {
    const canReadLocally = hasParam(op, "serializable");
    const current = (): Params<K> => {
      const given = typeof params === "function" ? params() : params;
      return canReadLocally && this.header?.leaderless_ms ? { ...given, serializable: true } : given;
    };
    const readTimeoutMs = this.runningActions ? PATIENCE_MS : Infinity;
    let timeoutMs = CHANGES.has(op) ? undefined : readTimeoutMs;
    if (!canReadLocally && this.header?.leaderless_ms) timeoutMs = LEADERLESS_TIMEOUT_MS;
    return super.call(op, current, { timeoutMs, ...options }).catch((error: unknown) => {
      this.checkLogin(error);
      throw isFromOlderMember(error) ? new CoordinatorError("upgrade_needed", OLDER_MEMBER) : error;
    });
  }

  /** After a refusal, find out whether the login has ended. A refused greeting then leads to the login form. */
  checkLogin(error: unknown): void {
    // A deleted user's requests are merely denied.
    if (!hasCode(error, "permission_denied", "unauthenticated") || !this.hello) return;
    const { hello } = this;
    super.call("auth.whoami", {}).catch((refusal: unknown) => {
      if (hasCode(refusal, "unauthenticated") && hello === this.hello && this.#hasLogin) this.reconnect();
    });
  }
}
