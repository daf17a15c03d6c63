/**
 * Structs to arrays and back. On the wire every struct is an array of its fields in order, led by
 * a tag if there are several kinds of it; `FIELDS` of the generated module has names and defaults.
 */

import { FIELDS, OPERATIONS } from "./protocol";

interface Field {
  name: string;
  inner: string;
  defaultJson: string | undefined;
}

interface Shape {
  tag: string | undefined;
  fields: Field[];
}

const shapes = new Map<string, Shape>();

function shapeOf(struct: string): Shape {
  let shape = shapes.get(struct);
  if (!shape) {
    const text = FIELDS[struct];
    if (text === undefined) throw new Error(`no struct is called ${struct}`);
    const words = text.split(" ").filter(Boolean);
    const tag = words[0]?.startsWith("#") ? words.shift()!.slice(1) : undefined;
    const fields = words.map((word) => {
      const [, name, inner, defaultJson] = /^(\w+)(?::([\w|]+))?(?:=(.*))?$/.exec(word)!;
      return { name: name!, inner: inner ?? "", defaultJson };
    });
    shape = { tag, fields };
    shapes.set(struct, shape);
  }
  return shape;
}

type Plain = Record<string, unknown>;

/** The array of a request: `[operation, field, ...]`. */
export function encodeRequest(operation: string, request: object): unknown[] {
  return encode(OPERATIONS[operation]![0], request as Plain);
}

/** Whether the request of an operation has a field. */
export function hasField(operation: string, name: string): boolean {
  return shapeOf(OPERATIONS[operation]![0]).fields.some((field) => field.name === name);
}

function encode(struct: string, value: Plain): unknown[] {
  const { tag, fields } = shapeOf(struct);
  const values: unknown[] = tag === undefined ? [] : [tag];
  for (const { name, inner, defaultJson } of fields) {
    const given = value[name];
    if (given === undefined) {
      if (defaultJson === undefined) throw new Error(`${struct}.${name} is required`);
      values.push(JSON.parse(defaultJson));
    } else values.push(inner ? encodeInner(inner, given) : given);
  }
  return values;
}

function encodeInner(inner: string, value: unknown): unknown {
  if (value === null) return null;
  if (Array.isArray(value)) return value.map((item) => encodeInner(inner, item));
  const choices = inner.split("|");
  const chosen =
    choices.length === 1
      ? inner
      : choices.find((name) => shapeOf(name).tag === (value as Plain)["tag"])!;
  return encode(chosen, value as Plain);
}

/** The answer of an operation, or an item of its stream, from its array. */
export function decodeAnswer(operation: string, value: unknown): unknown {
  const struct = OPERATIONS[operation]![1];
  return struct && Array.isArray(value) ? decode(struct, value) : null;
}

function decode(struct: string, value: unknown[]): Plain {
  let name = struct;
  if (struct.includes("|")) {
    name = struct.split("|").find((choice) => shapeOf(choice).tag === value[0]) ?? "";
    if (!name) return { tag: value[0] };
  }
  const { tag, fields } = shapeOf(name);
  const record: Plain = {};
  let at = 0;
  if (tag !== undefined) record["tag"] = value[at++];
  for (const { name: field, inner, defaultJson } of fields) {
    const given = at < value.length ? value[at] : JSON.parse(defaultJson ?? "null");
    record[field] = inner ? decodeInner(inner, given) : given;
    at++;
  }
  return record;
}

function decodeInner(inner: string, value: unknown): unknown {
  if (!Array.isArray(value)) return value;
  // A list of structs is an array of arrays; a struct begins with a tag or a plain field.
  const isList = value.length === 0 || Array.isArray(value[0]);
  return isList ? value.map((item) => decode(inner, item as unknown[])) : decode(inner, value);
}
