// Uses one feature of the TypeScript client until standard input ends, and prints the client's warnings.
// Arguments: the URL of the client's source folder, the feature, and the name of the object that it uses.

import { once } from "node:events";

const [source, feature, name] = process.argv.slice(2);
const { connect } = await import(`${source}/index.ts`);
const { COORDINATOR_ENDPOINTS: endpoints, COORDINATOR_USER: user, COORDINATOR_PASSWORD: password } = process.env;
process.on("warning", (warning) => warning.name === "CoordinatorWarning" && console.log(warning.message));
const ended = once(process.stdin.resume(), "end");
const client = await connect({ endpoints, user, password, connectTimeoutMs: 60_000 });
console.log("connected");

/** Hold a grant, while a second request waits for it and gives up. */
function contend(request) {
  return request(name, { ttlMs: 6000 }, async () => {
    const waiting = new AbortController();
    const waited = request(name, { ttlMs: 6000, signal: waiting.signal }, () => {}).catch(() => {});
    await ended;
    waiting.abort();
    await waited;
  });
}

const features = {
  nothing: () => ended,
  locks: () => contend(client.locks.request.bind(client.locks)),
  elections: () => contend(client.elections.campaign.bind(client.elections)),
  async registration() {
    const registration = await client.services.register(name, { address: "127.0.0.1", port: 80 });
    await ended;
    await registration.deregister();
  },
  async subscription() {
    const messages = await client.topics.subscribe(`${name}.*`, { start: "earliest" });
    void ended.then(() => messages.close());
    while (!(await messages.next()).done);
  },
  async session() {
    await client.sessions.open({ ttlMs: 6000 });
    await ended;
  },
};
await features[feature]();
await client.close();
