/** What the client uses of Node where it runs there. Nothing is imported, so browsers need no shims. */

interface Builtins {
  "node:os": { hostname(): string; uptime(): number };
  "node:diagnostics_channel": Record<
    "subscribe" | "unsubscribe",
    (channel: string, listener: (message: never) => void) => void
  >;
}

interface Process {
  pid?: number;
  argv?: string[];
  emitWarning?(message: string, type: string): void;
  getBuiltinModule?<K extends keyof Builtins>(name: K): Builtins[K];
}

/** Opens a WebSocket that offers the given subprotocols. The result must implement the standard interface. */
export type WebSocketFactory = (url: string, protocols: string[]) => { send(text: string): void; close(): void };

const process = (globalThis as { process?: Process }).process;

/** Return one of Node's modules; undefined in a browser. */
export function builtin<K extends keyof Builtins>(name: K): Builtins[K] | undefined {
  return process?.getBuiltinModule?.(name);
}

/** Whether this runs in a web page or its worker, whose sockets carry the page's origin. */
export function hasOrigin(): boolean {
  return Boolean((globalThis as { location?: { origin: string } }).location?.origin);
}

/** Describe this program for the operators who look at its sessions. */
export function processFacts(): { application: string; host: string; pid: number } {
  return {
    application: process?.argv?.[1]?.split(/[\\/]/).pop() ?? (process ? "node" : "browser"),
    host: builtin("node:os")?.hostname() ?? "",
    pid: process?.pid ?? 0,
  };
}

/** Report a problem that no caller can be told of: as a process warning in Node, and on the console elsewhere. */
export function warn(message: string): void {
  if (process?.emitWarning) process.emitWarning(message, "CoordinatorWarning");
  // oxlint-disable-next-line no-console
  else console.warn(message);
}

/** Return 16 random hexadecimal digits. */
export function randomId(): string {
  const bytes = crypto.getRandomValues(new Uint8Array(8));
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}
