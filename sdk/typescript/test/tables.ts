/** Looks into a client's protocol state, whose tables must be empty once nothing is in use. */

import assert from "node:assert/strict";
import { Session } from "node:inspector";
import { setTimeout as sleep } from "node:timers/promises";
import type { Connection } from "../src/connection.ts";

const POLL_MS = 5;
const PATIENCE_MS = 10_000;

const inspector = new Session();
inspector.connect();

/** An inspector of the same thread answers before `post` returns. */
function post(method: string, params: object): any {
  let answer: unknown;
  inspector.post(method, params, (error, result) => (answer = error ?? result));
  if (answer instanceof Error) throw answer;
  return answer;
}

/** Return an object's private fields by name. Only a debugger can, and so no new table is overlooked. */
function privateFields(target: object): Record<string, any> {
  const exchange = { target, fields: {} };
  Object.assign(globalThis, { exchange });
  const find = (expression: string) => post("Runtime.evaluate", { expression, objectGroup: "tables" }).result.objectId;
  const { privateProperties } = post("Runtime.getProperties", { objectId: find("exchange.target") });
  for (const { name, value } of privateProperties) {
    if (value?.type !== "object" || !value.objectId) continue;
    post("Runtime.callFunctionOn", {
      objectId: value.objectId,
      functionDeclaration: `function () { exchange.fields[${JSON.stringify(name)}] = this; }`,
    });
  }
  post("Runtime.releaseObjectGroup", { objectGroup: "tables" });
  Reflect.deleteProperty(globalThis, "exchange");
  return exchange.fields;
}

/** List what the tables hold, such as `#streams: locks.acquire (streaming)`. */
function entries(protocolState: object): string[] {
  const tables = Object.entries(privateFields(protocolState));
  assert.ok(tables.length, "the protocol state has no tables");
  return tables.flatMap(([name, table]) =>
    [...table.values()].map((entry) => `${name}: ${entry.request ? `${entry.request.op} (${entry.state})` : entry}`),
  );
}

/** Wait until the last answers have arrived, and fail if the tables of a connection still hold anything. */
export async function assertEmptyTables(connection: Connection): Promise<void> {
  const protocolState = privateFields(connection)["#protocolState"];
  for (let polls = PATIENCE_MS / POLL_MS; polls && entries(protocolState).length; polls--) await sleep(POLL_MS);
  assert.deepEqual(entries(protocolState), []);
}
