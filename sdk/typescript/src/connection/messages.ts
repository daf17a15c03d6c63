/** The messages of the subprotocol `coordinator.v2.json`. */

import type { Header, Operations } from "../generated/protocol.ts";

export type { Header };
export type Operation = keyof Operations;
export type Params<K extends Operation> = Operations[K]["params"];
export type Result<K extends Operation> = Operations[K]["result"];
export type Item<K extends Operation> = Operations[K]["item"];

/** The id of no cluster, client or session. */
export const NO_ID = "0000000000000000";

export interface Failure {
  code: string;
  message: string;
  details?: Record<string, unknown>;
}

export type ServerMessage = { header: Header } & (
  | { type: "result"; id: number; revision: number; result: unknown }
  | { type: "error"; id: number | null; error: Failure }
  | { type: "item"; id: number; item: unknown }
  | { type: "closing"; error: Failure; endpoints: string[] }
  | { type: "header" }
);
