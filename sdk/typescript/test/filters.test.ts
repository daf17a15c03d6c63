import assert from "node:assert/strict";
import { test } from "node:test";
import type { Instance, InstanceFilter, RegisterOptions } from "../src/index.ts";
import table from "./filters.json" with { type: "json" };
import { open, take, unique } from "./support.ts";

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

test("a filter that cannot match is refused", async (t) => {
  const [{ services }, service] = [await open(t), unique()];
  const filters = [{ version: "^1.2" }, { version: "1.*" }, { version: ">=x" }, { statuses: ["healthy"] }, { tags: { env: "prod" } }];
  for (const filter of filters as never[]) {
    await assert.rejects(services.discover(service, filter), { code: "invalid_request" });
    await assert.rejects(services.watch(service, filter), { code: "invalid_request" });
  }
});
