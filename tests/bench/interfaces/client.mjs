// Performs one command for each line of input, and answers with its outcome and its CPU time.

import { createInterface } from "node:readline";

import { connect } from "../../../sdk/typescript/src/index.ts";

const AT_ONCE = 20;

const connections = [];
let streams = [];
/** The CPU time at the end of the last command; items may arrive before `receive` is called. */
let idleSince;

const commands = {
  async connect(endpoints, token, count) {
    while (connections.length < count) {
      const length = Math.min(AT_ONCE, count - connections.length);
      const clients = await Promise.all(Array.from({ length }, () => connect({ endpoints, token })));
      connections.push(...clients.map((client) => client.connection));
    }
  },

  call: (op, params) => connections[0].call(op, params),

  async open(op, params) {
    for (const connection of connections) {
      const stream = { items: [], wake() {} };
      const item = (received) => {
        stream.items.push(received);
        stream.wake();
      };
      await new Promise((opened, ended) => (stream.handle = connection.stream(op, params, { opened, item, ended })));
      streams.push(stream);
    }
  },

  async receive(marker) {
    for (const stream of streams) {
      while (!contains(stream.items.splice(0), marker)) await new Promise((wake) => (stream.wake = wake));
    }
  },

  closeStreams() {
    for (const stream of streams) stream.handle.cancel();
    streams = [];
  },
};

function contains(value, marker) {
  if (typeof value === "string") return value.startsWith(marker);
  return typeof value === "object" && Object.values(value ?? {}).some((part) => contains(part, marker));
}

for await (const line of createInterface({ input: process.stdin })) {
  const [name, ...values] = JSON.parse(line);
  const before = name === "receive" ? idleSince : process.cpuUsage();
  const answer = {};
  try {
    answer.result = await commands[name](...values);
  } catch (error) {
    answer.error = { code: error.code, message: error.message, details: error.details ?? {} };
  }
  const { user, system } = process.cpuUsage(before);
  console.log(JSON.stringify({ ...answer, cpu_us: user + system }));
  idleSince = process.cpuUsage();
}
