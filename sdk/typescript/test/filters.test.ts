import assert from "node:assert/strict";
import { test } from "node:test";
import type { Instance, InstanceFilter, RegisterOptions } from "../src/index.ts";
import table from "./filters.json" with { type: "json" };
import { open, take, unique, until } from "./support.ts";

const ids = (instances: Instance[]) => instances.map(({ instance }) => instance).join("");

test("discover and watch select the instances of the shared table", async (t) => {
  const [{ services }, service] = [await open(t), unique()];
  await Promise.all(table.instances.map((instance) => services.register(service, instance as RegisterOptions)));
  for (const { filter, selects } of table.cases as { filter: InstanceFilter; selects: string }[]) {
    assert.equal(ids(await services.discover(service, filter)), selects, JSON.stringify(filter));
    const [first] = await take(await services.watch(service, filter), 1);
    assert.equal(ids(first!.instances), selects, JSON.stringify(filter));
  }
});

test("filters that miss silently are reported once", async (t) => {
  const [{ services }, service, warnings] = [await open(t), unique(), [] as string[]];
  const note = ({ message }: Error) => void (message.includes(service) && warnings.push(message));
  process.on("warning", note);
  t.after(() => process.off("warning", note));
  await services.register(service, { version: "2.3.0-SNAPSHOT" });
  for (let round = 0; round < 2; round++) {
    await services.discover(service, { version: ">=2" });
    await take(await services.watch(service, { version: ">=2" }), 1);
  }
  await services.watch(service, { statuses: [service as "passing"] });
  await until(() => warnings.some((text) => text.startsWith("statuses")));
  assert.equal(warnings.length, 2);
  assert.match(warnings[0]!, /2\.3\.0-SNAPSHOT/);
});

test("a range in npm's notation is reported", async (t) => {
  const [{ services }, service, warnings] = [await open(t), unique(), [] as string[]];
  const note = ({ message }: Error) => void warnings.push(message);
  process.on("warning", note);
  t.after(() => process.off("warning", note));
  await services.discover(service, { version: "^71.2" });
  await services.watch(service, { version: "71.*" });
  await until(() => ["^71.2", "71.*"].every((version) => warnings.some((text) => text.includes(version))));
});
