/** How clients treat members that are slow, frozen, restarted or replaced, in virtual time. */

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setImmediate } from "node:timers";
import { Connection, type ConnectionOptions, NO_ID } from "../src/connection.ts";
import { BALANCER_ATTEMPTS_MAX, REPLACED_MS } from "../src/connection/connector.ts";
import { Distances } from "../src/connection/distances.ts";
import { GREETING_MS } from "../src/connection/line.ts";
import { FIRST_MS, RESTART_MS } from "../src/connection/standby.ts";
import { type Client, connect } from "../src/index.ts";

const STEP_MS = 50;
const SETTLED_MS = FIRST_MS[1] + 15_000;
const BALANCERS = ["http://balancer-1.invalid", "http://balancer-2.invalid"];
const turn = () => new Promise((resolve) => setImmediate(resolve));

/** Does every handshake that it is sent, one after the other, even for a client that has left. */
class Member {
  readonly url: string;
  readonly sockets = new Set<any>();
  readonly registered: string[] = [];
  cluster = "old";
  state: "up" | "frozen" | "down" = "up";
  leaderlessSince = 0;
  /** The error code with which it refuses each operation; with an empty one, it does not answer. */
  refusals: Record<string, string> = {};
  readonly served: string[] = [];
  /** How long it takes to get an answer from the leader. */
  leaderMs = 0;
  putMs = 2 * STEP_MS;
  /** How long it takes to answer some other operations. */
  slowMs: Record<string, number> = {};
  hasStandbys = true;
  /** Whether it answers the greetings that need the leader. */
  registersClients = true;
  features: string[] = [];
  ttlMs = 10_000;
  roundTripMs = 0.1;
  /** How much later than that a busy client notices the end of a TCP handshake. */
  noticedLateMs = 0;
  measured = 0;
  endsSessions = false;
  handshakeMs = 1;
  handshakes = 0;
  puts = 0;
  busyUntil = 0;

  constructor(name: string) {
    this.url = `http://${name}.invalid`;
  }

  get clients(): number {
    return [...this.sockets].filter((socket) => socket.isGreeted).length;
  }

  kill(): void {
    this.state = "down";
    for (const socket of this.sockets) socket.close();
  }

  reportSilent({ url }: Member): void {
    const data = JSON.stringify({ type: "item", id: 1, header: {}, item: { members: [url] } });
    for (const socket of this.sockets) if (socket.wantsReports) socket.onmessage({ data });
  }

  replaceCluster(): void {
    this.kill();
    Object.assign(this, { state: "up", cluster: "new" });
  }
}

/** Replace the clock, randomness and WebSocket. */
function simulate(t: TestContext) {
  const members = ["a", "b", "c"].map((name) => new Member(name)) as [Member, Member, Member];
  const urls = members.map(({ url }) => url);
  /** The balancers choose the members in `next`, and then the last one. A firewall may block the members' own URLs. */
  const network = { next: [] as Member[], isFirewalled: false, opensInTurn: false };
  const firewall = Object.assign(new Member("firewall"), { state: "frozen" });
  const route = (url: string) => {
    if (BALANCERS.includes(url)) return network.next.shift() ?? members[2];
    return network.isFirewalled ? firewall : members.find((one) => one.url === url)!;
  };
  let [time, seed] = [performance.now(), 1];
  const epoch = Date.now() - time;
  const originals = [performance.now, Date.now, Math.random, globalThis.WebSocket] as const;
  // The runner's mocks would record each of the many calls.
  performance.now = () => time;
  Date.now = () => epoch + time;
  Math.random = () => (seed = (seed * 48_271) % 0x7fffffff) / 0x7fffffff;
  t.mock.timers.enable({ apis: ["setTimeout", "setInterval"] });
  t.mock.method(Distances.prototype, "roundTrip", async (url: string) => {
    const member = members.find((one) => one.url === url);
    if (!member || member.state === "down" || network.isFirewalled) return undefined;
    member.measured++;
    const { roundTripMs, noticedLateMs } = member;
    return { atLeastMs: Math.max(0, roundTripMs - noticedLateMs), atMostMs: roundTripMs + noticedLateMs };
  });

  globalThis.WebSocket = class {
    static OPEN = 1;
    static CLOSED = 3;
    readyState = 1;
    bufferedAmount = 0;
    isGreeted = false;
    wantsReports = false;
    member: Member;
    onopen?: () => void;
    onclose?: (event: object) => void;
    onmessage?: (event: object) => void;

    constructor(url: string) {
      const member = (this.member = route(`http://${new URL(url).host}`));
      if (member.state === "down") {
        queueMicrotask(() => this.close());
        return;
      }
      // In Firefox, a handshake that hangs holds up the later ones to the same IP address.
      const isHeldUp = network.opensInTurn && [...members, firewall].some((one) => one.state === "frozen" && one.sockets.size);
      member.handshakes++;
      member.sockets.add(this);
      member.busyUntil = Math.max(member.busyUntil, time) + member.handshakeMs;
      if (member.state === "up" && !isHeldUp) setTimeout(() => this.onopen?.(), member.busyUntil - time);
    }

    send(text: string) {
      const { member } = this;
      if (member.state !== "up") return;
      const leaderless_ms = member.leaderlessSince && time - member.leaderlessSince + 1;
      const header = { cluster: member.cluster, revision: 1, members: 1, clock_ms: 1, leaderless_ms };
      for (const { id, op, params } of [JSON.parse(text)].flat()) {
        const result = this.serve(op, params, leaderless_ms);
        const answer = typeof result === "string" ? { type: "error", error: { code: result } } : { type: "result", result };
        const deliver = () => this.onmessage?.({ data: JSON.stringify({ id, header, ...answer }) });
        if (op === "kv.put") setTimeout(deliver, member.putMs);
        else if (op in member.slowMs) setTimeout(deliver, member.slowMs[op]);
        else if (result && member.leaderMs) setTimeout(deliver, member.leaderMs);
        else if (result) queueMicrotask(deliver);
      }
    }

    /** Return a result, the code of an error, or nothing for a request that stays unanswered. */
    serve(op: string, params: any, leaderless_ms: number): object | string | undefined {
      const { member } = this;
      if (op in member.refusals) return member.refusals[op];
      if (op === "leases.keepalive" && leaderless_ms) return "no_leader";
      member.served.push(op);
      if (op === "locks.acquire") return { state: params.name === "taken" ? "queued" : "granted", token: 1 };
      if (op === "services.register") member.registered.push(params.instance);
      if (op === "kv.put") member.puts++;
      if (op === "kv.range") return undefined;
      if (op === "leases.keepalive" && member.endsSessions) return { ttls_ms: [0] };
      if (op !== "hello") return { session: member.cluster, ttl_ms: member.ttlMs, ttls_ms: [member.ttlMs], revision: 1 };
      if (![NO_ID, member.cluster].includes(params.cluster)) return "cluster_mismatch";
      const isStandby = member.hasStandbys && params.features.includes("standby");
      if (isStandby && leaderless_ms) return "no_leader";
      if (!isStandby && !member.registersClients) return undefined;
      this.isGreeted = !isStandby;
      this.wantsReports = isStandby && params.features.includes("silent_members");
      const facts = { cluster: member.cluster, member: member.url, endpoints: [member.url, ...urls], leaderless_ms };
      const limits = { max_in_flight: 256, max_request_bytes: 1 << 20 };
      return { client: "1", resumed: true, features: isStandby ? ["standby"] : member.features, ...facts, ...limits };
    }

    close() {
      this.readyState = 3;
      this.member.sockets.delete(this);
      this.onclose?.({ reason: "" });
    }
  } as never;

  const pass = async (ms: number) => {
    for (const end = time + ms; time < end; ) {
      time += STEP_MS;
      t.mock.timers.tick(STEP_MS);
      await turn();
    }
  };
  /** Let time pass without running the event loop. */
  const block = (ms: number) => {
    time += ms;
    t.mock.timers.tick(ms);
  };
  const opened: { close(): unknown }[] = [];
  t.after(async () => {
    for (const one of opened) one.close();
    await pass(2500);
    [performance.now, Date.now, Math.random, globalThis.WebSocket] = originals;
  });
  const open = (options: Partial<ConnectionOptions> = {}) => {
    const connection = new Connection({ endpoints: urls, ...options });
    opened.push(connection);
    return connection;
  };
  const fleet = (size: number, options?: Partial<ConnectionOptions>) => Array.from({ length: size }, () => open(options));
  /** Return a client that has registered the instance `web`. */
  const register = async (endpoints: string[]) => {
    const client = await connect({ endpoints, connectTimeoutMs: 0 });
    opened.push(client);
    await Promise.all([client.services.register("web", { instance: "web" }), pass(500)]);
    return client;
  };
  const count = (what: "handshakes" | "clients" | "measured") => members.map((member) => member[what]);
  /** Set whether members have a leader, and let their clients learn that. */
  const setLeaderless = (affected: Member[], isLeaderless: boolean) => {
    for (const member of affected) {
      member.leaderlessSince = isLeaderless ? time : 0;
      for (const socket of member.sockets) socket.send('{"id":0,"op":"ping"}');
    }
  };
  /** Return a client with a session, which balancers have passed to the first member. The members are far apart. */
  const behindBalancers = async (options: ConnectionOptions) => {
    Object.assign(network, { next: [members[0]], isFirewalled: true });
    for (const member of members) member.leaderMs = 600;
    const client = await connect({ ...options, connectTimeoutMs: 0 });
    opened.push(client);
    const [session] = await Promise.all([client.sessions.open(), pass(3500)]);
    return { connection: client.connection, session };
  };
  return { members, urls, network, behindBalancers, pass, block, open, fleet, register, count, setLeaderless };
}

test("a fleet recovers although handshakes queue up, with one handshake for each client and survivor", async (t) => {
  const { members, pass, fleet, count } = simulate(t);
  const clients = fleet(40, { spread: "none" });
  for (const client of clients) client.shortestTtlMs = () => 10_000;
  await pass(500);
  for (const member of members) member.handshakeMs = 200;
  members[0].kill();
  await pass(9000);
  assert.ok(clients.every(({ state }) => state === "connected"));
  assert.ok(Math.max(...count("handshakes")) <= clients.length);
});

test("frozen members are passed over, and their attempts are closed in the end", async (t) => {
  const { members, pass, open } = simulate(t);
  members[0].state = members[1].state = "frozen";
  const client = open({ spread: "none" });
  await pass(4500);
  assert.deepEqual([client.state, client.endpoint], ["connected", members[2].url]);
  assert.deepEqual(members.map(({ sockets }) => sockets.size), [1, 0, 1]); // One may still become the standby.
  const [attempt] = members[0].sockets;
  await pass(GREETING_MS);
  assert.equal(attempt.readyState, WebSocket.CLOSED);
});

test("a slower attempt becomes the standby", async (t) => {
  const { members, pass, open, count } = simulate(t);
  members[0].handshakeMs = 3000;
  open({ spread: "none" });
  await pass(SETTLED_MS);
  assert.deepEqual([count("handshakes"), count("clients")], [[1, 1, 0], [0, 1, 0]]);
  assert.equal(members[0].sockets.size, 1);
});

test("a client fails over to a standby that is still opening", async (t) => {
  const { members, pass, open, count } = simulate(t);
  members[1].handshakeMs = 1000;
  open({ spread: "none" });
  while (!members[1].handshakes) await pass(STEP_MS);
  members[0].kill();
  await pass(1500);
  assert.deepEqual([count("handshakes"), count("clients")], [[1, 1, 0], [0, 1, 0]]);
});

test("a slow handshake leaves the greeting its own time", async (t) => {
  const { members, pass, open } = simulate(t);
  Object.assign(members[0], { handshakeMs: GREETING_MS - 500, leaderMs: 1000 });
  members[1].state = members[2].state = "down";
  const client = open({ spread: "none" });
  await pass(GREETING_MS + 1000);
  assert.deepEqual([client.state, members[0].handshakes], ["connected", 1]);
});

test("an earlier attempt may still win", async (t) => {
  const { members, pass, open, count } = simulate(t);
  members[0].handshakeMs = 9000;
  members[1].state = members[2].state = "frozen";
  const client = open({ spread: "none" });
  await pass(9500);
  assert.deepEqual([client.state, client.endpoint, count("handshakes")], ["connected", members[0].url, [1, 1, 1]]);
});

test("an attempt that never ends is replaced", async (t) => {
  const { members: [member], pass, open } = simulate(t);
  member.state = "frozen";
  const client = open({ endpoints: member.url });
  await pass(GREETING_MS - 1000);
  assert.equal(member.handshakes, BALANCER_ATTEMPTS_MAX);
  member.state = "up";
  await pass(7000);
  assert.equal(client.state, "connected");
});

test("while a session is at stake, a sole endpoint gets a few attempts, as it may be a load balancer", async (t) => {
  const { members, pass, open } = simulate(t);
  const [lucky] = members.map((member) => {
    member.state = "frozen";
    return Object.assign(open({ endpoints: member.url }), { shortestTtlMs: () => 10_000 });
  });
  await pass(500);
  members[0].state = "up"; // The first attempt stays unanswered.
  await pass(2000);
  assert.equal(lucky?.state, "connected");
  assert.equal(members[1].handshakes, BALANCER_ATTEMPTS_MAX);
  await pass(6500);
  assert.equal(members[1].handshakes, BALANCER_ATTEMPTS_MAX);
});

for (const endpoints of [BALANCERS.slice(0, 1), BALANCERS]) {
  const where = `behind ${endpoints.length} of the balancers`;

  test(`${where}, the first connection gets past a frozen member`, async (t) => {
    const { members: [frozen], network, pass, open } = simulate(t);
    frozen.state = "frozen";
    network.next = [frozen, frozen, frozen];
    const client = open({ endpoints });
    await pass(5000);
    assert.deepEqual([client.state, frozen.sockets.size], ["connected", 0]);
  });

  test(`${where}, blocked learned endpoints neither delay a reconnection nor repeat its handshake`, async (t) => {
    const { members, network, behindBalancers, pass } = simulate(t);
    const { connection } = await behindBalancers({ endpoints });
    for (let reloads = 1; reloads <= 3; reloads++) {
      network.opensInTurn = reloads === 1; // Later, a blocked attempt is still open.
      for (const member of members) for (const socket of member.sockets) socket.close();
      await pass(members[2].leaderMs + 3 * STEP_MS);
      assert.deepEqual([connection.state, members[2].handshakes], ["connected", reloads]);
    }
  });

  for (const fault of ["has no leader", "is frozen", "leaves renewals unanswered"]) {
    for (const discoverMembers of [true, false]) {
      test(`${where}, a session survives a member that ${fault}; discoverMembers: ${discoverMembers}`, async (t) => {
        const { members: [faulty], network, behindBalancers, pass, count, setLeaderless } = simulate(t);
        const { session } = await behindBalancers({ endpoints, discoverMembers });
        faulty.leaderMs = 0;
        if (fault === "has no leader") setLeaderless([faulty], true);
        else if (fault === "is frozen") faulty.state = "frozen";
        else faulty.refusals = { "leases.keepalive": "" };
        if (fault !== "leaves renewals unanswered") network.next = [faulty, faulty];
        await pass(15_000);
        assert.deepEqual([session.alive, count("clients")], [true, [0, 0, 1]]);
      });
    }
  }
}

test("a frozen given endpoint does not delay the learned ones", async (t) => {
  const { members, network, pass, open } = simulate(t);
  const client = open({ endpoints: members[0].url });
  await pass(500);
  network.opensInTurn = true;
  members[0].state = "frozen";
  client.failOver();
  await pass(3 * STEP_MS);
  assert.deepEqual([client.state, client.endpoint], ["connected", members[1].url]);
});

test("while no member has a leader, a client keeps its connection and asks its balancer ever less often", async (t) => {
  const { members, pass, open, setLeaderless } = simulate(t);
  const client = open({ endpoints: BALANCERS.slice(0, 1), discoverMembers: false });
  await pass(500);
  const { hello } = client;
  setLeaderless(members, true);
  await pass(60_000);
  assert.ok(members[2].handshakes < 30, String(members[2].handshakes));
  setLeaderless(members, false);
  await pass(500);
  assert.equal(client.hello, hello);
  assert.equal(members[2].sockets.size, 1);
});

for (const [state, stopMs] of [["open", 12_000], ["closing", 5000]] as const) {
  test(`after lost commits, a holder gets ${stopMs} ms to stop while its client is ${state}`, async (t) => {
    const { members, urls, pass } = simulate(t);
    const [member] = members;
    const client = await connect({ endpoints: urls.slice(0, 1), connectTimeoutMs: 0 });
    member.ttlMs = 120_000;
    const work = Promise.withResolvers<void>();
    const held = client.locks.request("free", { ttlMs: member.ttlMs }, () => work.promise).catch(() => undefined);
    await pass(500);
    client.connection._onLostCommits();
    const closed = state === "closing" && client.close();
    const releases = () => member.served.filter((op) => ["sessions.close", "locks.release"].includes(op));
    await pass(stopMs - 500);
    const early = releases();
    await pass(1000);
    const late = releases();
    work.resolve();
    await Promise.all([held, closed, client.close(), pass(500)]);
    assert.deepEqual([early, late], [[], ["sessions.close"]]);
  });
}

const ENDINGS: Record<string, (client: Client) => Promise<unknown>> = {
  "locks.release": ({ locks }) => locks.request("free", () => {}),
  "locks.cancel": ({ locks }) => assert.rejects(locks.request("taken", { timeoutMs: 100 }, () => {})),
  "services.deregister": async ({ services }) => (await services.register("api")).deregister(),
  "sessions.close": async ({ sessions }) => (await sessions.open()).close(),
};
for (const [op, end] of Object.entries(ENDINGS)) {
  for (const code of ["no_space", "exhausted", "unauthenticated", "unavailable"]) {
    if (op === "sessions.close" && code === "unauthenticated") continue;
    test(`${op} is repeated after ${code}`, async (t) => {
      const { members: [member], pass, register } = simulate(t);
      const client = await register([member.url]);
      member.refusals = { [op]: code };
      const recover = async () => {
        await pass(2000);
        member.refusals = {};
        await pass(6000);
      };
      await Promise.all([end(client), recover()]);
      assert.deepEqual(member.served.filter((served) => served === op), [op]);
    });
  }
}

test("with a revoked credential, a deregistration is not repeated after its session has ended", async (t) => {
  const { members: [member], pass, register } = simulate(t);
  const client = await register([member.url]);
  const registration = await client.services.register("api");
  for (const op of ["sessions.open", "leases.keepalive", "services.deregister"]) member.refusals[op] = "unauthenticated";
  await Promise.all([registration.deregister(), pass(20_000)]);
  member.refusals = {};
  await pass(6000);
  assert.ok(!member.served.includes("services.deregister"));
});

test("only a long-running client has a standby, fails over without a handshake, and closes it", async (t) => {
  const { members, pass, open, count } = simulate(t);
  const client = open({ spread: "none" });
  await pass(FIRST_MS[0] - STEP_MS);
  assert.deepEqual(count("handshakes"), [1, 0, 0]);
  await pass(SETTLED_MS + 60_000);
  assert.deepEqual([count("handshakes"), count("clients")], [[1, 1, 0], [1, 0, 0]]);
  members[0].kill();
  await pass(500);
  assert.deepEqual([count("handshakes"), count("clients")], [[1, 1, 0], [0, 1, 0]]);
  await pass(RESTART_MS - 1000);
  assert.equal(members[2].handshakes, 0); // The first member may only be restarting.
  await pass(15_000);
  assert.equal(members[2].sockets.size, 1);
  client.close();
  assert.deepEqual(members.map(({ sockets }) => sockets.size), [0, 0, 0]);
});

test("a client leaves at once only if its own member is reported as silent, and does not answer", async (t) => {
  const { members: [own, spare, other], pass, open } = simulate(t);
  const client = open({ spread: "none" });
  await pass(SETTLED_MS);
  const { hello } = client;
  spare.reportSilent(own);
  await pass(500);
  own.state = "frozen";
  spare.reportSilent(other);
  await pass(500);
  assert.equal(client.hello, hello);
  spare.reportSilent(own);
  await pass(500);
  assert.deepEqual([client.state, client.endpoint, spare.handshakes], ["connected", spare.url, 1]);
});

test("a standby does not outlive its credential", async (t) => {
  const { members, pass, open } = simulate(t);
  const client = open({ spread: "none" });
  await pass(SETTLED_MS);
  assert.equal(members[1].sockets.size, 1);
  await Promise.all([client.login(), pass(500)]);
  assert.equal(members[1].sockets.size, 0);
});

test("a member without standbys is asked once a minute, until it has been upgraded", async (t) => {
  const { members, pass, open, count } = simulate(t);
  for (const member of members) member.hasStandbys = false;
  open({ spread: "none" });
  await pass(FIRST_MS[0] + 60_000);
  assert.deepEqual([count("handshakes"), count("clients")], [[1, 1, 1], [1, 0, 0]]);
  members[1].hasStandbys = true;
  await pass(SETTLED_MS);
  assert.deepEqual(members.map(({ sockets }) => sockets.size), [1, 1, 0]);
});

test("clients spread over the given endpoints, and again after a restart", async (t) => {
  const { members, pass, fleet, count } = simulate(t);
  fleet(90);
  await pass(500);
  const spread = count("clients");
  assert.ok(Math.min(...spread) >= 20, String(spread));
  await pass(SETTLED_MS);
  members[1].kill();
  await pass(15_000);
  members[1].state = "up";
  await pass(SETTLED_MS);
  assert.deepEqual(count("clients"), spread);
});

for (const [spread, moves] of [["given", false], ["all", true]] as const) {
  test(`with spread ${spread}, clients ${moves ? "also" : "do not"} move to learned endpoints`, async (t) => {
    const { members, pass, fleet, count } = simulate(t);
    fleet(15, { endpoints: members[0].url, spread });
    await pass(SETTLED_MS);
    assert.deepEqual(count("clients").map(Boolean), [true, moves, moves]);
    assert.equal(members.reduce((sum, { sockets }) => sum + sockets.size, 0), 30);
    assert.ok(members.every(({ sockets }) => sockets.size));
    assert.throws(() => fleet(1, { spread: "even" as never }), { code: "invalid_request" });
  });
}

test("a client stays while a call is in flight, or a stream would not resume", async (t) => {
  const { members, pass, fleet, count } = simulate(t);
  members[1].state = members[2].state = "down";
  const [callers, watchers] = [fleet(10), fleet(10)];
  await pass(500);
  for (const client of callers) client.call("kv.range", { key: "" }, { once: true, timeoutMs: Infinity }).catch(() => {});
  for (const client of watchers) client.stream("kv.watch", { key: "" }, { item() {}, ended() {} });
  members[1].state = members[2].state = "up";
  await pass(SETTLED_MS);
  assert.deepEqual(count("clients"), [20, 0, 0]);
});

test("a client that always has a call in flight moves without resending one", async (t) => {
  const { members, pass, open } = simulate(t);
  const client = open({ endpoints: members[0].url });
  await pass(500);
  members[0].kill();
  await pass(500);
  members[0].state = "up";
  const calls = [];
  while (calls.length * STEP_MS < SETTLED_MS) {
    calls.push(client.call("kv.put", { key: "k", value: "v" }));
    await pass(STEP_MS);
  }
  assert.equal(client.endpoint, members[0].url);
  await Promise.all([...calls, pass(500)]);
  assert.equal(members.reduce((sum, { puts }) => sum + puts, 0), calls.length);
});

test("a web page opens no standby to a learned endpoint", async (t) => {
  const { members, pass, open, count } = simulate(t);
  Object.assign(globalThis, { location: { origin: members[0].url } });
  t.after(() => Reflect.deleteProperty(globalThis, "location"));
  open({ endpoints: members[0].url });
  await pass(SETTLED_MS);
  assert.deepEqual(count("handshakes"), [1, 0, 0]);
});

test("an election causes no handshake, and a client leaves a minority through its standby", async (t) => {
  const { members, pass, open, count, setLeaderless } = simulate(t);
  open({ spread: "none" });
  await pass(SETTLED_MS);
  setLeaderless(members, true);
  await pass(1500);
  setLeaderless(members.slice(1), false);
  await pass(2000);
  assert.deepEqual([count("handshakes"), count("clients")], [[1, 1, 0], [0, 1, 0]]);
});

test("a long search for a leader costs each member one handshake", async (t) => {
  const { members, pass, open, count, setLeaderless } = simulate(t);
  open({ spread: "none" });
  await pass(SETTLED_MS);
  setLeaderless(members, true);
  await pass(4000);
  assert.deepEqual(count("handshakes"), [1, 1, 0]);
  await pass(30_000);
  setLeaderless([members[2]], false);
  await pass(6000);
  assert.deepEqual([count("handshakes"), count("clients")], [[1, 1, 1], [0, 0, 1]]);
});

test("a client without a login stays at a leaderless member until another one accepts it", async (t) => {
  const { members, pass, open, count, setLeaderless } = simulate(t);
  setLeaderless([members[0]], true);
  for (const member of members.slice(1)) member.refusals = { hello: "unauthenticated" };
  open({ spread: "none" });
  await pass(30_000);
  assert.deepEqual([members[0].handshakes, count("clients")], [1, [1, 0, 0]]);
  members[2].refusals = {}; // The handshake now identifies the page.
  await pass(6000);
  assert.deepEqual(count("clients"), [0, 0, 1]);
});

test("a client with a password leaves a leaderless member for one that asks for a login", async (t) => {
  const { members, pass, open, setLeaderless } = simulate(t);
  setLeaderless([members[0]], true);
  members[1].refusals = { hello: "unauthenticated" };
  members[2].kill();
  open({ spread: "none", user: "app", password: "secret" });
  await pass(2000);
  assert.ok(members[1].served.includes("auth.login"));
});

for (const [title, given] of [["two of three endpoints stay dead", 3], ["its only given endpoint is a load balancer", 1]] as const) {
  test(`a registration waits for its cluster, and then moves to a new one, when ${title}`, async (t) => {
    const { members, urls, pass, register } = simulate(t);
    const client = await register(urls.slice(0, given));
    await pass(REPLACED_MS);
    for (const member of members) Object.assign(member, { registered: [] }).kill();
    members[0].replaceCluster();
    await pass(REPLACED_MS - 1000);
    assert.deepEqual(members[0].registered, []);
    await pass(15_000);
    assert.deepEqual(members[0].registered, ["web"]);
    await Promise.all([assert.rejects(client.kv.put("k", "v"), { code: "cluster_mismatch" }), pass(6000)]);
  });
}

test("a learned endpoint that serves another cluster moves nothing", async (t) => {
  const { members, pass, register } = simulate(t);
  const client = await register([members[0].url]);
  for (const member of members) member.kill();
  members[1].replaceCluster();
  await pass(2 * REPLACED_MS);
  await Promise.all([assert.rejects(client.kv.put("k", "v"), { code: "connect_failed" }), pass(31_000)]);
  assert.ok(members[1].handshakes);
  assert.deepEqual(members[1].registered, []);
});

for (const [title, fault, stays] of [
  ["stays at a member that serves", {}, true],
  ["leaves a member that answers no renewals", { refusals: { "leases.keepalive": "" } }, false],
] as const) {
  test(`a session with a slow call ${title}`, async (t) => {
    const { members: [member], pass, register } = simulate(t);
    Object.assign(member, { ttlMs: 30_000 }, fault);
    const { connection } = await register([member.url]);
    const { hello } = connection;
    connection.call("kv.range", { key: "" }, { timeoutMs: 100_000 }).catch(() => {});
    await pass(stays ? 70_000 : 21_000);
    assert.equal(connection.hello === hello, stays);
  });
}

test("a client without a standby does not run ahead of a rolling restart", async (t) => {
  const { members, urls, pass, open } = simulate(t);
  const connection = open({ spread: "none" });
  await pass(500);
  for (const member of members.slice(0, 2)) {
    assert.equal(connection.endpoint, member.url);
    const data = JSON.stringify({ type: "closing", header: { members: 1 }, endpoints: urls });
    for (const socket of member.sockets) {
      socket.onmessage({ data });
      socket.close();
    }
    await pass(1000);
  }
  assert.equal(connection.endpoint, urls[0]);
});

test("a subscription keeps its place at a busy member", async (t) => {
  const { members: [member], pass, register } = simulate(t);
  Object.assign(member, { ttlMs: 90_000, refusals: { "topics.subscribe": "", "leases.keepalive": "" } });
  const client = await register([member.url]);
  const { hello } = client.connection;
  client.topics.subscribe("news").catch(() => {});
  await pass(25_000);
  assert.equal(client.connection.hello, hello);
});

test("a client stays at a member that is only slow", async (t) => {
  const { members, pass, open } = simulate(t);
  for (const member of members) member.putMs = 20_000;
  const client = open({ spread: "none" });
  await Promise.all([client.call("kv.put", { key: "" }), pass(21_000)]);
  assert.deepEqual(members.map(({ puts }) => puts), [1, 0, 0]);
});

test("a single lost session is replaced at once, and further ones after growing pauses", async (t) => {
  const { members: [member], pass, register } = simulate(t);
  await register([member.url]);
  const opened = () => member.served.filter((op) => op === "sessions.open").length;
  member.endsSessions = true;
  await pass(3500);
  assert.equal(opened(), 2);
  await pass(60_000);
  const before = opened();
  await pass(100_000);
  assert.ok(opened() - before < 15, "without pauses, there would be 30 sessions");
});

test("a new registration does not wait for the pause after repeated losses", async (t) => {
  const { members: [member], pass, register } = simulate(t);
  const client = await register([member.url]);
  const count = (op: string) => member.served.filter((served) => served === op).length;
  member.endsSessions = true;
  await pass(60_000);
  const renewals = count("leases.keepalive");
  while (count("leases.keepalive") === renewals) await pass(STEP_MS);
  await pass(STEP_MS);
  const before = count("sessions.open");
  const registering = client.services.register("api");
  await pass(STEP_MS);
  assert.equal(count("sessions.open"), before + 1);
  await Promise.all([registering, pass(500)]);
});

test("a session that opens slowly is renewed before it is used, and stays at its slow member", async (t) => {
  const { members, pass, register } = simulate(t);
  const client = await register([members[0].url]);
  const { hello } = client.connection;
  members[0].slowMs = { "sessions.open": 12_000 };
  const [session] = await Promise.all([client.sessions.open(), pass(12_500)]);
  members[0].slowMs = { "leases.keepalive": 2000 };
  await pass(7000);
  members[0].slowMs = { "leases.keepalive": 5000 };
  await pass(30_000);
  assert.deepEqual([session.alive, client.connection.hello === hello], [true, true]);
});

test("a TTL that differs from that of the given session is refused", async (t) => {
  const { urls, pass, register } = simulate(t);
  const client = await register(urls);
  const [session] = await Promise.all([client.sessions.open(), pass(100)]);
  for (const ttlMs of [undefined, session.ttlMs]) {
    await Promise.all([client.locks.request("lock", { session, ttlMs }, () => {}), pass(100)]);
  }
  const refusal = { code: "invalid_request", details: { field: "ttlMs" } };
  await assert.rejects(client.locks.request("lock", { session, ttlMs: 3000 }, () => {}), refusal);
});

test("a blocked event loop does not use up the timeout of connecting, and is named if it lasts", async (t) => {
  const { urls, pass, block } = simulate(t);
  const connecting = connect({ endpoints: urls });
  block(11_000);
  const [client] = await Promise.all([connecting, pass(3000)]);
  await client.close();
  const failing = connect({ endpoints: urls });
  block(100_000);
  await assert.rejects(failing, { code: "connect_failed", message: /the event loop was blocked/ });
});

for (const blockMs of [0, 2600]) {
  test(`a lost session names the event loop only if that was blocked: ${blockMs} ms at a time`, async (t) => {
    const { members, urls, pass, block, register } = simulate(t);
    const client = await register(urls);
    const [session] = await Promise.all([client.sessions.open(), pass(500)]);
    block(4000); // The session survives this, so it is no cause of a later loss.
    await pass(4000);
    assert.ok(session.alive);
    for (const member of members) member.state = "frozen";
    while (session.alive) {
      block(blockMs);
      await pass(STEP_MS);
    }
    assert.equal(/the event loop was blocked/.test(session.signal.reason.message), blockMs > 0);
  });
}

/** Call `kv.put`, and return how long its answer takes. */
async function timePut(client: Connection, pass: (ms: number) => Promise<void>, value = "v"): Promise<number> {
  const began = performance.now();
  const put = { isDone: false };
  const answer = client.call("kv.put", { key: "k", value }).finally(() => (put.isDone = true));
  while (!put.isDone) await pass(STEP_MS);
  await answer;
  return performance.now() - began;
}

for (const given of [1, 3]) {
  test(`a new client with ${given} given endpoints leaves a frozen member in about a second`, async (t) => {
    const { members, urls, pass, open, count } = simulate(t);
    const client = open({ endpoints: urls.slice(0, given), spread: "none" });
    await pass(500);
    await timePut(client, pass, "v".repeat(100_000));
    members[0].state = "frozen";
    assert.ok((await timePut(client, pass)) <= 1500);
    assert.deepEqual(count("handshakes").toSorted(), [0, 1, 1]);
  });
}

for (const state of ["down", "frozen"] as const) {
  test(`a new client passes over an endpoint that is ${state} when it compares members`, async (t) => {
    const { members, pass, open } = simulate(t);
    const client = open({ spread: "none" });
    await pass(500);
    members[0].state = "frozen";
    members[1].state = state;
    assert.ok((await timePut(client, pass)) <= 2200);
  });
}

test("a new client finds another member through a balancer", async (t) => {
  const { members, network, pass, open } = simulate(t);
  Object.assign(network, { next: [members[0]], isFirewalled: true });
  const client = open({ endpoints: BALANCERS.slice(0, 1) });
  await pass(500);
  members[0].state = "frozen";
  assert.ok((await timePut(client, pass)) <= 1500);
});

for (const [title, lateMs, value] of [
  ["is 300 ms away", 300, "v"],
  ["receives a slow upload", 3000, "v".repeat(16_000)],
] as const) {
  test(`a new client asks no other member while its own ${title}`, async (t) => {
    const { members, pass, open, count } = simulate(t);
    const client = open({ spread: "none" });
    await pass(500);
    Object.assign(members[0], { leaderMs: lateMs, putMs: 3000 });
    await timePut(client, pass, value);
    assert.deepEqual(count("handshakes"), [1, 0, 0]);
  });
}

test("a new client stays through a pause of the whole cluster that its member leaves last", async (t) => {
  const { members, pass, open } = simulate(t);
  const client = open({ spread: "none" });
  await pass(500);
  const { hello } = client;
  for (const member of members) member.busyUntil = performance.now() + 1500;
  Object.assign(members[0], { leaderMs: 1900, putMs: 2000 });
  await timePut(client, pass);
  assert.equal(client.hello, hello);
});

test("a blocked event loop does not move a new client", async (t) => {
  const { members, pass, block, open, count } = simulate(t);
  const client = open({ spread: "none" });
  await pass(500);
  members[0].putMs = 3000;
  await timePut(client, (ms) => pass(ms).then(() => block(1000)));
  assert.deepEqual(count("handshakes"), [1, 0, 0]);
});

test("neither an idle client nor a long-running one compares members", async (t) => {
  const { members, pass, open, count } = simulate(t);
  for (const member of members) member.hasStandbys = false;
  const old = open({ spread: "none" });
  await pass(SETTLED_MS);
  open({ spread: "none" });
  await pass(500);
  const before = count("handshakes");
  members[0].state = "frozen";
  old.call("kv.put", { key: "k", value: "v" }).catch(() => {});
  await pass(3500);
  assert.deepEqual(count("handshakes"), before);
});

test("near a session's deadline, silent endpoints are passed over more quickly", async (t) => {
  const { members, urls, pass } = simulate(t);
  const client = await connect({ endpoints: urls, spread: "none", connectTimeoutMs: 0 });
  const [session] = await Promise.all([client.sessions.open(), pass(STEP_MS * 2)]);
  members[0].refusals = { "leases.keepalive": "" };
  await pass(6000);
  members[1].state = members[2].state = "frozen";
  while (client.connection.state === "connected") await pass(STEP_MS);
  members[0].refusals = {};
  await pass(5000);
  const { alive } = session;
  await Promise.all([client.close(), pass(500)]);
  assert.ok(alive);
});

for (const credentials of [{}, { user: "app", password: "secret" }]) {
  const title = "user" in credentials ? "a login" : "a greeting";

  test(`${title} on a dead standby does not block the only reachable member`, async (t) => {
    const { members, pass, open } = simulate(t);
    const client = open({ spread: "none", ...credentials });
    await pass(SETTLED_MS);
    for (const socket of members[1].sockets) socket.send = () => {};
    members[0].kill();
    members[2].kill();
    await pass(3000);
    assert.deepEqual([client.state, members[1].handshakes], ["connected", 2]);
  });
}

test("a slow greeting on a live standby causes no second handshake there", async (t) => {
  const { members, pass, open } = simulate(t);
  open({ spread: "none" });
  await pass(SETTLED_MS);
  members[1].registersClients = false;
  members[0].kill();
  members[2].kill();
  await pass(10_000);
  assert.equal(members[1].handshakes, 1);
});

test("a session that an outage has cost is closed however long that lasts", async (t) => {
  const { members, urls, pass, register } = simulate(t);
  const client = await register(urls);
  await Promise.all([client.sessions.open(), pass(500)]);
  for (const member of members) member.kill();
  await pass(120_000);
  members[0].state = "up";
  await pass(15_000);
  assert.equal(members[0].served.filter((op) => op === "sessions.close").length, 2);
});

test("a call causes at most one early move, so that a slow download does not start again and again", async (t) => {
  const { members, pass, open } = simulate(t);
  const client = open({ spread: "none" });
  await pass(500);
  members[0].state = "frozen";
  client.call("kv.range", { key: "" }).catch(() => {});
  await pass(1500);
  const { hello } = client;
  members[1].state = members[2].state = "frozen";
  const before = members.map(({ handshakes }) => handshakes);
  await pass(2000);
  assert.equal(client.hello, hello);
  assert.deepEqual(members.map(({ handshakes }) => handshakes), before);
});

test("clients move to the member in their zone, and fail over from it without a handshake", async (t) => {
  const { members, pass, fleet, count } = simulate(t);
  members[1].roundTripMs = members[2].roundTripMs = 2;
  const clients = fleet(20);
  await pass(FIRST_MS[0] - STEP_MS);
  assert.deepEqual(count("measured"), [0, 0, 0]);
  await pass(SETTLED_MS);
  assert.deepEqual(count("clients"), [20, 0, 0]);
  for (const member of members) member.handshakeMs = 60_000;
  members[0].kill();
  await pass(1000);
  assert.ok(clients.every(({ state }) => state === "connected"));
  assert.ok(members[1].clients && members[2].clients);
});

test("clients share members that are about equally near, and stay there", async (t) => {
  const { members, pass, fleet, count } = simulate(t);
  [members[1].roundTripMs, members[2].roundTripMs] = [0.5, 0.3];
  fleet(20);
  const placed = await pass(500).then(() => count("clients"));
  members[0].noticedLateMs = 30;
  await pass(3 * RESTART_MS);
  assert.deepEqual(count("clients"), placed);
  assert.equal(count("handshakes").reduce((a, b) => a + b), 2 * 20);
});

for (const cause of ["down", "congested", "noticed late"]) {
  test(`a near member that was ${cause} during the measurement is measured again`, async (t) => {
    const { members, pass, fleet, count } = simulate(t);
    const [near] = members;
    members[1].roundTripMs = members[2].roundTripMs = 2;
    if (cause === "down") near.kill();
    else near[cause === "congested" ? "roundTripMs" : "noticedLateMs"] = 30;
    fleet(10);
    await pass(SETTLED_MS);
    assert.ok(near.clients < 10);
    Object.assign(near, { state: "up", roundTripMs: 0.1, noticedLateMs: 0 });
    await pass(2 * RESTART_MS);
    assert.deepEqual(count("clients"), [10, 0, 0]);
  });
}

test("a client that does not spread measures nothing, and stays at a far member", async (t) => {
  const { members, pass, fleet, count } = simulate(t);
  members[0].roundTripMs = 20;
  fleet(3, { spread: "none" });
  await pass(SETTLED_MS);
  assert.deepEqual([count("clients"), count("measured")], [[3, 0, 0], [0, 0, 0]]);
});
