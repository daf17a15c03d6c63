/** Repeats each primitive, after which a second batch must add no objects. Needs a member that requires a login. */

import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { readdirSync, readFileSync } from "node:fs";
import { test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { growth, takeCensus } from "./census.ts";
import { EXERCISES, NOT_REPEATED, type Use } from "./primitives.ts";
import { login, open, unique } from "./support.ts";

const REPEATS = Number(process.env.TEST_REPEATS);
/** Uses overlap, so that they share the member's writes to its disk. */
const AT_ONCE = 20;
/** The size of the first batch. It is small, so that a cache that has no name cannot fill up. */
const WARM_UP = 2 * AT_ONCE;
/** Node's HTTP client sweeps the timers of closed connections only periodically, and announces nothing. */
const SWEEP_MS = 1500;
const RECOUNTS_MAX = 3;
const SOURCE = new URL("../src/", import.meta.url);

/** List the methods of the classes and interfaces that the entry points export, as `Type.method`. */
function publicMethods(): string[] {
  const read = (path: string) => readFileSync(new URL(path, SOURCE), "utf8");
  const exported = new Set((read("index.ts") + read("connection.ts")).match(/\w+/g));
  const paths = readdirSync(SOURCE, { recursive: true, encoding: "utf8" });
  const source = paths.filter((path) => path.endsWith(".ts") && !path.startsWith("generated")).map(read).join("");
  const methods = new Set<string>();
  for (const [, type, body] of source.matchAll(/^export (?:class|interface) (\w+)(.*?)^\}/gms)) {
    if (!exported.has(type!)) continue;
    for (const [, name] of body!.matchAll(/^ {2}(?:static )?(?:async )?\*?(\w+)[<(]/gm)) {
      if (name !== "constructor") methods.add(`${type}.${name}`);
    }
  }
  return [...methods];
}

async function repeat(use: Use, count: number, atOnce: number): Promise<void> {
  let started = 0;
  const work = async () => {
    while (started++ < count) await use(unique());
  };
  await Promise.all(Array.from({ length: atOnce }, work));
  await use.emptyCache?.();
}

/** Define a test outside the runner's records, which get an entry for each promise that descends from a test. */
function untrackedTest(title: string, body: (t: TestContext) => Promise<void>): void {
  test(title, (t) => new AsyncResource("untracked", { triggerAsyncId: 0 }).runInAsyncScope(body, undefined, t));
}

test("every public method is repeated, or is on the list of exceptions", () => {
  const covered = Object.values(EXERCISES).flatMap(({ covers }) => covers);
  assert.deepEqual([...covered, ...Object.keys(NOT_REPEATED)].toSorted(), publicMethods().toSorted());
  for (const { covers, prepare } of Object.values(EXERCISES)) {
    const unused = covers.filter((method) => !String(prepare).includes(`.${method.split(".")[1]}(`));
    assert.deepEqual(unused, []);
  }
});

untrackedTest("the census notices entries, names and listeners that are kept", async () => {
  const [list, table, listeners] = [[] as object[], new Map<number, number>(), new Set<() => string>()];
  unique(); // Its first use loads modules, whose objects would count as growth.
  const before = await takeCensus();
  for (let count = 0; count < REPEATS; count++) {
    const name = unique();
    list.push(table);
    table.set(count, 1);
    listeners.add(function forgotten() {
      return name;
    });
  }
  const grown = growth(before, await takeCensus());
  assert.ok(grown["elements of arrays"]! >= list.length / 2, JSON.stringify(grown));
  assert.ok(grown["entries of maps and sets"]! > table.size + listeners.size / 2, JSON.stringify(grown));
  assert.ok(grown["closure forgotten"] && grown.string, JSON.stringify(grown));
});

untrackedTest("a second batch adds no objects", async (t) => {
  const client = await open(t);
  const { token } = await client.connection.call("auth.login", { user: login.user!, password: login.password! });
  const setting = { client, token, open: open.bind(null, t), signal: new AbortController().signal };
  const batches = new Map<string, (count: number) => Promise<void>>();
  for (const [title, { prepare, isSerial }] of Object.entries(EXERCISES)) {
    const use = await prepare(setting);
    batches.set(title, (count) => repeat(use, count, isSerial ? 1 : AT_ONCE));
  }
  for (const batch of batches.values()) await batch(WARM_UP);
  const before = await takeCensus();
  for (const batch of batches.values()) await batch(REPEATS);
  let latest = await takeCensus();
  for (let count = 0; count < RECOUNTS_MAX && Object.keys(growth(before, latest)).length; count++) {
    await sleep(SWEEP_MS);
    latest = await takeCensus();
  }
  const grown = growth(before, latest);
  if (!Object.keys(grown).length) return;

  // A census is costly, so the exercises are measured one by one only to name the cause.
  t.diagnostic(`these counts have grown: ${JSON.stringify(grown)}`);
  for (const [title, batch] of batches) {
    const previous = latest;
    await batch(REPEATS);
    latest = await takeCensus();
    assert.deepEqual({ [title]: growth(previous, latest) }, { [title]: {} });
  }
  assert.deepEqual(grown, {});
});
