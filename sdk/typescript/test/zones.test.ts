/** Real network delay: only the last of three members is in the client's zone. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { Distances } from "../src/connection/distances.ts";
import { FIRST_MS } from "../src/connection/standby.ts";
import { members, open, until } from "./support.ts";

const endpoints = members.map(({ url }) => url);

test("clients move to the member in their zone", async (t) => {
  const clients = await Promise.all([1, 2, 3, 4].map(() => open(t, { endpoints })));
  const [monotonic, wall] = [performance.now.bind(performance), Date.now];
  // The clock jumps only once, so that it measures round trips correctly.
  t.after(() => Object.assign(performance, { now: monotonic }) && Object.assign(Date, { now: wall }));
  performance.now = () => monotonic() + FIRST_MS[1];
  Date.now = () => wall() + FIRST_MS[1];
  await until(() => clients.every(({ connection }) => connection.endpoint === endpoints[2]));
});

test("a blocked event loop does not make a near member look far", async (t) => {
  const blocker = setInterval(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 60), 1);
  t.after(() => clearInterval(blocker));
  const distances = new Distances();
  const near = [endpoints[2]!, `http://127.0.0.1:${new URL(endpoints[0]!).port}`];
  await distances.measure([...near, endpoints[1]!], () => true);
  assert.deepEqual(near.filter((one) => distances.isFar(one)), []);
});
