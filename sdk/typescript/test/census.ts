/** Counts the objects of this process, so that a test can tell whether it keeps growing. */

import { text } from "node:stream/consumers";
import { deserialize, getHeapSnapshot, serialize } from "node:v8";

/** By how much a count may differ without a leak. It does not depend on the size of a batch. */
const SLACK = 40;
const NAMED_TYPES = ["object", "closure"];
/** Compiled code and V8's own tables are left out, because they change as the program warms up. */
const OTHER_TYPES = ["string", "concatenated string", "sliced string", "number", "symbol", "bigint"];

/** The counts by name. They are serialized, or the next census would count their names. */
export type Census = Buffer;

/** Count what a garbage collection leaves: objects by their class, and the elements of all arrays. */
export async function takeCensus(): Promise<Census> {
  const { snapshot, nodes, strings } = JSON.parse(await text(getHeapSnapshot({ exposeNumericValues: true })));
  const fields: string[] = snapshot.meta.node_fields;
  const [typeAt, nameAt, edgesAt] = ["type", "name", "edge_count"].map((field) => fields.indexOf(field));
  const counts = new Map<string, number>();
  const add = (name: string, count: number) => counts.set(name, (counts.get(name) ?? 0) + count);
  for (let at = 0; at < nodes.length; at += fields.length) {
    const [type, name] = [snapshot.meta.node_types[0][nodes[at + typeAt!]], strings[nodes[at + nameAt!]]];
    if (NAMED_TYPES.includes(type)) add(`${type} ${name}`, 1);
    else if (OTHER_TYPES.includes(type)) add(type, 1);
    if (type === "object" && name === "Array") add("elements of arrays", nodes[at + edgesAt!]);
  }
  return serialize(counts);
}

/** Return each count that has grown by more than the slack. */
export function growth(before: Census, after: Census): Record<string, number> {
  const [earlier, later]: Map<string, number>[] = [deserialize(before), deserialize(after)];
  const changes = [...later!].map(([name, count]) => [name, count - (earlier!.get(name) ?? 0)] as const);
  return Object.fromEntries(changes.filter(([, more]) => more > SLACK));
}
