// with_npm_consul.cjs PORT: registers with an HTTP check, watches and stores keys with npm's `consul`.
const assert = require("node:assert/strict");
const { once } = require("node:events");
const http = require("node:http");
const Consul = require("consul");

async function main() {
  const consul = new Consul({ host: "127.0.0.1", port: Number(process.argv[2]) });
  let status = 200;
  const server = http.createServer((_, response) => response.writeHead(status).end());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address();

  const watch = consul.watch({
    method: consul.health.service,
    options: { service: "orders", passing: true },
  });
  let ports = [];
  watch.on("change", (entries) => (ports = entries.map((entry) => entry.Service.Port)));
  async function watched(expected) {
    while (String(ports) !== String(expected)) await once(watch, "change");
  }

  await consul.agent.service.register({
    name: "orders",
    id: "orders-1",
    address: "127.0.0.1",
    port,
    tags: ["blue"],
    check: { http: `http://127.0.0.1:${port}/health`, interval: "1s", timeout: "5s" },
  });
  await watched([port]);
  assert.deepEqual((await consul.catalog.service.list()).orders, ["blue"]);
  assert.equal((await consul.catalog.service.nodes("orders"))[0].ServiceID, "orders-1");
  status = 503;
  await watched([]);
  status = 200;
  await watched([port]);
  await consul.agent.service.deregister("orders-1");
  await watched([]);
  watch.end();

  assert.equal(await consul.kv.get("shop/name"), undefined);
  assert.equal(await consul.kv.set("shop/name", "Zoë"), true);
  const entry = await consul.kv.get("shop/name");
  assert.equal(entry.Value, "Zoë");
  assert.ok(!(await consul.kv.set("shop/name", "late", { cas: entry.ModifyIndex + 1 })));
  assert.deepEqual(await consul.kv.keys("shop/"), ["shop/name"]);
  await consul.kv.del("shop/name");
  assert.equal(await consul.kv.get("shop/name"), undefined);
  process.exit(0);
}

// If the event loop runs dry before main() has finished, that is a failure.
process.exitCode = 1;
main().catch((error) => {
  console.error(error);
  process.exit(1);
});
