// A Node customer that takes each order through the services store, invoices and shipping.
// It needs the packages coordinator-sdk and undici.
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, hasCode } from "coordinator-sdk";
import { Agent, WebSocket } from "undici";

const PAUSE_MS = 300;
const PATHS = { store: "/orders", invoices: "/invoices", shipping: "/shipping" };

const [ca, cert, key] = ["CACERT", "CERT", "KEY"]
  .map((name) => process.env[`COORDINATOR_${name}`])
  .map((path) => path && readFileSync(path));
const dispatcher = new Agent({ connect: { ca, cert, key }, allowH2: false });
const client = await connect({
  endpoints: process.env.COORDINATOR_ENDPOINTS ?? "http://127.0.0.1:2379",
  createWebSocket: (url, protocols) => new WebSocket(url, { protocols, dispatcher }),
});

/** Posts an order until a service accepts it. Every service recognizes a repeated ID. */
async function post(service, order, lock) {
  for (;;) {
    lock.throwIfLost();
    try {
      const [instance] = await client.services.discover(service);
      if (!instance) throw new Error("no instance");
      const response = await fetch(`http://${instance.address}:${instance.port}${PATHS[service]}`, {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: JSON.stringify(order),
      });
      const text = await response.text();
      if (response.ok) return;
      throw new Error(`${response.status} ${text}`);
    } catch (error) {
      console.log(`retrying ${order.id} at ${service}: ${error.message}`);
      await sleep(PAUSE_MS);
    }
  }
}

/** Places an order under its cart's lock, and starts over if an outage interrupts that. */
async function place(order) {
  for (;;) {
    try {
      return await client.locks.request(`carts/${order.id}`, async (lock) => {
        for (const service of Object.keys(PATHS)) await post(service, order, lock);
      });
    } catch (error) {
      if (!error.retryable && !hasCode(error, "lock_lost", "session_lost", "outcome_unknown")) throw error;
      console.error(`ERROR checkout: starting ${order.id} over: ${error.message}`);
      await sleep(PAUSE_MS);
    }
  }
}

for (;;) {
  const order = { id: randomUUID(), item: "tea" };
  await place(order);
  console.log(`placed ${order.id}`);
  await sleep(PAUSE_MS);
}
