/** What the client uses of Node where it runs there. Nothing is imported, so browsers need no shims. */

interface TcpProbe {
  connecting: boolean;
  on(event: string, listener: () => void): void;
  unref(): void;
  destroy(): void;
}

interface Builtins {
  "node:os": { hostname(): string; uptime(): number };
  "node:net": { connect(port: number, host: string): TcpProbe };
  "node:timers/promises": {
    setImmediate(): Promise<void>;
    setTimeout(ms: number, value: undefined, options: { ref: boolean }): Promise<void>;
  };
  "node:diagnostics_channel": Record<
    "subscribe" | "unsubscribe",
    (channel: string, listener: (message: never) => void) => void
  >;
}

interface Process {
  pid?: number;
  argv?: string[];
  env?: Record<string, string | undefined>;
  emitWarning?(message: string, type: string): void;
  getBuiltinModule?<K extends keyof Builtins>(name: K): Builtins[K];
}

/** Opens a WebSocket that offers the given subprotocols. The result must implement the standard interface. */
export type WebSocketFactory = (url: string, protocols: string[]) => { send(text: string): void; close(): void };

const process = (globalThis as { process?: Process }).process;

const WARNINGS_MAX = 1024;
const warned = new Set<string>();

/** Return undefined if a function of Node throws, as in the Edge runtime of Next.js, or in Deno without permission. */
export function ifAllowed<T>(call: () => T): T | undefined {
  try {
    return call();
  } catch {
    return undefined;
  }
}

/** Return one of Node's modules; undefined in a browser. */
export function builtin<K extends keyof Builtins>(name: K): Builtins[K] | undefined {
  return ifAllowed(() => process?.getBuiltinModule?.(name));
}

/** Return the namespace of a program that selects none itself. */
export function defaultNamespace(): string {
  return ifAllowed(() => process?.env?.COORDINATOR_NAMESPACE?.trim()) || "default";
}

/** Whether this runs in a web page or its worker, whose sockets carry the page's origin. */
export function hasOrigin(): boolean {
  return Boolean((globalThis as { location?: { origin: string } }).location?.origin);
}

/** Describe this program for the operators who look at its sessions. */
export function processFacts(): { application: string; host: string; pid: number } {
  return {
    application: ifAllowed(() => process?.argv?.[1]?.split(/[\\/]/).pop()) ?? (process ? "node" : "browser"),
    host: ifAllowed(() => builtin("node:os")?.hostname()) ?? "",
    pid: process?.pid ?? 0,
  };
}

/** Report a problem that no caller can be told of: as a process warning in Node, and on the console elsewhere. */
export function warn(message: string): void {
  try {
    if (process?.emitWarning) return process.emitWarning(message, "CoordinatorWarning");
  } catch {
    // The Edge runtime of Next.js has only a stub that throws.
  }
  // oxlint-disable-next-line no-console
  console.warn(message);
}

/** Like `warn`, but only once for each subject. */
export function warnOnce(subject: string, advice = ""): void {
  if (warned.has(subject)) return;
  if (warned.size >= WARNINGS_MAX) warned.clear();
  warned.add(subject);
  warn(subject + advice);
}

/** Return 16 random hexadecimal digits. */
export function randomId(): string {
  const bytes = crypto.getRandomValues(new Uint8Array(8));
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}
