/** The error that every operation of the client rejects with. */

import { warnOnce } from "./platform.ts";

const NOT_APPLIED_CODES = [
  "acquire_timeout",
  "already_exists",
  "client_closed",
  "compacted",
  "conflict",
  "connect_failed",
  "exhausted",
  "future_revision",
  "generation_changed",
  "gone",
  "guard_failed",
  "invalid_request",
  "lease_not_found",
  "limit_differs",
  "no_leader",
  "no_space",
  "not_applied",
  "not_found",
  "not_held",
  "not_served",
  "permission_denied",
  "request_reused",
  "request_too_large",
  "sequence_differs",
  "session_not_found",
  "stopping",
  "topic_full",
  "topic_truncated",
  "unauthenticated",
  "unavailable",
  "unknown_operation",
  "upgrade_needed",
  "would_deadlock",
] as const;

const RETRYABLE_CODES = ["unavailable", "no_leader", "stopping", "connect_failed", "connection_lost"];

/** The stable code of an error. A newer cluster may send codes that are not listed here. */
export type ErrorCode =
  | (typeof NOT_APPLIED_CODES)[number]
  | "cluster_mismatch"
  | "connection_lost"
  | "internal"
  | "leadership_lost"
  | "lock_lost"
  | "outcome_unknown"
  | "session_lost"
  | (string & {});

/** A request was refused or got no answer, or something that was held has been lost. */
export class CoordinatorError extends Error {
  override readonly name = "CoordinatorError";
  /** What happened; the same codes as in the HTTP API. */
  readonly code: ErrorCode;
  /** Facts that depend on the code, such as the `field` of an `invalid_request`. */
  readonly details: Readonly<Record<string, unknown>>;

  constructor(code: ErrorCode, message: string, details: Record<string, unknown> = {}, options?: ErrorOptions) {
    super(message, options);
    this.code = code;
    this.details = details;
  }

  /** Whether the failure is temporary, so that the same call may succeed later. */
  get retryable(): boolean {
    return RETRYABLE_CODES.includes(this.code);
  }

  /** Whether the call certainly changed nothing, and never will. */
  get notApplied(): boolean {
    return (NOT_APPLIED_CODES as readonly string[]).includes(this.code);
  }
}

/** Requiring `stack` keeps this narrower than the class for any `C`, so a failed test does not rule out the class. */
type ErrorWithCode<C> = CoordinatorError & { readonly code: C; stack: string };

/** Whether `error` is a {@link CoordinatorError} with one of the codes. */
export function hasCode<C extends ErrorCode>(error: unknown, ...codes: C[]): error is ErrorWithCode<C> {
  return error instanceof CoordinatorError && codes.includes(error.code as C);
}

/** Whether a release, cancellation or deregistration that failed with `error` must be repeated. */
export function isTemporary(error: unknown): boolean {
  if (error instanceof CoordinatorError && error.retryable) return true;
  return hasCode(error, "outcome_unknown", "exhausted", "no_space", "unauthenticated");
}

/** Build the error for an argument that breaks a rule. */
export function invalid(field: string, rule: string): CoordinatorError {
  return new CoordinatorError("invalid_request", `${field}: ${rule}`, { field });
}

/** Report the first missing permission of an operation that the client sends by itself, which no caller would see. */
export function warnIfDenied(op: string, error: unknown): void {
  if (hasCode(error, "permission_denied")) warnOnce(`the client's background request ${op} was refused`, `: ${error.message}`);
}

/** Discard a value or an error. */
export function ignore(): void {}

/** Call the program's callback. Its exception is thrown later, so that it cannot interrupt the client's own work. */
export function isolated(callback: () => void): void {
  try {
    callback();
  } catch (error) {
    queueMicrotask(() => {
      throw error;
    });
  }
}
