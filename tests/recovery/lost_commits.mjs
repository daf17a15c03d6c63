// A failover loses this program's message, release and registration. It prints a line when the test is to take its
// next step, and reads one when that is done.
import { once } from "node:events";

const [source, endpoints] = process.argv.slice(2);
const { connect } = await import(`${source}/index.ts`);
const [client, predecessor, bystander] = await Promise.all([1, 2, 3].map(() => connect({ endpoints, timeoutMs: 120_000 })));
const ttlMs = 600_000;

async function ask(step) {
  console.log(step);
  await once(process.stdin, "data");
}

const gaps = [];
const messages = await client.topics.subscribe("orders.>", { onGap: (gap) => gaps.push(gap) });
await client.topics.publish("orders.eu", "kept");
await messages.next();
const instance = { instance: "web", address: "127.0.0.1", ttlMs };
await predecessor.services.register("shop", { ...instance, port: 1 });
const session = await bystander.sessions.open({ ttlMs });
await client.locks.request("prices", { ttlMs }, async () => {
  await ask("stop the replication");
  await client.topics.publish("orders.eu", "lost");
});
await messages.next();
const { checkpoint } = messages;
await predecessor.close();
await client.services.register("shop", { ...instance, port: 2 });
await bystander.connection.call("ping", {}, { once: true });
await ask("fail over");

await bystander.kv.put("returned", "");
const report = {
  next: (await messages.next()).value.payload,
  gaps,
  checkpoint: await client.topics.subscribe("orders.>", { checkpoint }).then(() => "accepted", (error) => error.code),
  isBystanderAlive: session.alive,
};
console.log(JSON.stringify(report));
