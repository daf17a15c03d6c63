/** Counts the objects of this process, so that a test can tell whether it keeps growing. */

import { text } from "node:stream/consumers";
import { deserialize, getHeapSnapshot, serialize } from "node:v8";

/** By how much a count may differ without a leak. It does not depend on the size of a batch. */
const SLACK = 15;
/** About what an entry takes in the table of a map or a set. */
const ENTRY_BYTES = 28;

/** The counts by name. They are serialized, or the next census would count their names. */
export type Census = Buffer;

/**
 * Count what is reachable: strings, objects by their class, and the entries of arrays, maps and sets.
 * A snapshot does not show the numbers in an array.
 */
export async function takeCensus(): Promise<Census> {
  const { snapshot, nodes, edges, strings } = JSON.parse(await text(getHeapSnapshot()));
  const { node_fields: nodeFields, edge_fields: edgeFields, node_types: [types], edge_types: [kinds] } = snapshot.meta;
  const [typeAt, nameAt, sizeAt, edgesAt] = ["type", "name", "self_size", "edge_count"].map((field) =>
    nodeFields.indexOf(field),
  );
  const [kindAt, labelAt, targetAt] = ["type", "name_or_index", "to_node"].map((field) => edgeFields.indexOf(field));
  // A node is known by its offset, and its edges follow those of the node before it.
  const firstEdges = new Uint32Array(nodes.length);
  for (let node = 0, edge = 0; node < nodes.length; node += nodeFields.length) {
    firstEdges[node] = edge;
    edge += nodes[node + edgesAt] * edgeFields.length;
  }

  const counts = new Map<string, number>();
  const add = (name: string, count = 1) => counts.set(name, (counts.get(name) ?? 0) + count);
  const reached = new Set([0]);
  for (const node of reached) {
    const [type, name] = [types[nodes[node + typeAt]], strings[nodes[node + nameAt]]];
    // Compiled code and its strings change as the program warms up.
    if (type === "code" || name === "(Internalized strings)") continue;
    if (type === "object" || type === "closure") add(`${type} ${name}`);
    else if (type.endsWith("string")) add("string");
    for (let count = nodes[node + edgesAt], edge = firstEdges[node]!; count--; edge += edgeFields.length) {
      const [kind, target] = [kinds[edges[edge + kindAt]], edges[edge + targetAt]];
      if (kind === "weak") continue;
      reached.add(target);
      if (type !== "object") continue;
      // Node's queues allocate thousands of empty slots at once.
      if (kind === "element" && strings[nodes[target + nameAt]] !== "undefined") add("elements of arrays");
      else if (kind === "internal" && strings[edges[edge + labelAt]] === "table" && !name.startsWith("Weak")) {
        add("entries of maps and sets", Math.floor(nodes[target + sizeAt] / ENTRY_BYTES));
      }
    }
  }
  return serialize(counts);
}

/** Return each count that has grown by more than the slack. */
export function growth(before: Census, after: Census): Record<string, number> {
  const [earlier, later]: Map<string, number>[] = [deserialize(before), deserialize(after)];
  const changes = [...later!].map(([name, count]) => [name, count - (earlier!.get(name) ?? 0)] as const);
  return Object.fromEntries(changes.filter(([, more]) => more > SLACK));
}
