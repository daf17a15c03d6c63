// Uses each primitive of the TypeScript client, and prints the results and the client's names as JSON.
// Arguments: the URL of the client's source folder, an endpoint, and the name of everything that it creates.

const [source, endpoints, name] = process.argv.slice(2);
const sdk = await import(`${source}/index.ts`);
const client = await sdk.connect({ endpoints });
const { services, locks, elections, topics, kv, sessions } = client;
const results = {};
const names = [];
const next = async (stream) => (await stream.next()).value;
const codeOf = (call) => call.then(() => "", (error) => error.code);

function recordNames(objects) {
  for (const [title, object] of Object.entries(objects)) {
    const inherited = Object.getOwnPropertyNames(Object.getPrototypeOf(object) ?? {});
    names.push(...[...Object.keys(object), ...inherited].map((key) => `${title}.${key}`));
  }
}

const registration = await services.register(name, { instance: "one", address: "127.0.0.1", port: 80, tags: ["blue"] });
await registration.setStatus("warning");
const instances = await next(await services.watch(name));
results.instances = instances.instances.map(({ port, tags, status }) => [port, tags, status]);
await registration.deregister();
results.deregistered = await services.discover(name);

const changes = await kv.watch(name);
await locks.request(name, async (lock) => {
  recordNames({ lock });
  await kv.put(name, "guarded", { guard: lock });
  results.contended = await codeOf(locks.request(name, { timeoutMs: 0 }, () => {}));
});
results.released = await locks.request(name, { ifAvailable: true }, Boolean);
const overrun = (lock) =>
  new Promise((resolve) => {
    lock.signal.addEventListener("abort", resolve);
    lock.extend(10);
  });
results.overrun = await codeOf(locks.request(name, { timeLimitMs: 600_000 }, overrun));
results.watched = (await next(changes)).value;
results.stale = await codeOf(kv.put(name, "stale", { ifRevision: 0 }));

await elections.campaign(name, async (leadership) => {
  recordNames({ leadership });
  await leadership.proclaim("elected");
  results.leader = (await elections.leader(name)).value;
});

const messages = await topics.subscribe(name);
for (const id of ["first", "first", "second"]) await topics.publish(name, id, { id });
results.messages = [(await next(messages)).payload, (await next(messages)).payload];

const session = await sessions.open();
await kv.put(name, "attached", { session });
await session.close();
results.attached = (await kv.list(name)).entries;

recordNames({ sdk, connectionModule: await import(`${source}/connection.ts`), client, ...client });
await client.close();
console.log(JSON.stringify({ results, names }));
