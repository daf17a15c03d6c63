/** `coordinator-sdk/connection`: typed access to every operation of the cluster. */

export { CoordinatorError, type ErrorCode, hasCode } from "./errors.ts";
export type * as protocol from "./generated/protocol.ts";
export type { Credentials } from "./connection/authentication.ts";
export {
  type CallOptions,
  Connection,
  type ConnectionOptions,
  type ConnectionState,
  type ParamsSource,
  type StreamHandle,
  type StreamHandlers,
} from "./connection/connection.ts";
export { type Header, type Item, NO_ID, type Operation, type Params, type Result } from "./connection/messages.ts";
