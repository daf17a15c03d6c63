/** One WebSocket to one member. */

import { builtin, randomId } from "../platform.ts";
import type { ServerMessage } from "./messages.ts";

const SUBPROTOCOL = "coordinator.v2.json";
const REQUEST_CHANNEL = "undici:client:sendHeaders";
/** How long a member gets to confirm that the socket is closed. */
const CLOSE_MS = 250;

interface Transport {
  destroy(): void;
}

export interface SocketHandlers {
  opened(): void;
  received(message: ServerMessage): void;
  /** The member or the network has closed the socket. Not called after `close`. */
  closed(reason: string): void;
}

export class Socket {
  readonly #socket: WebSocket;
  #transport: Transport | undefined;
  #unsubscribe: (() => void) | undefined;

  constructor(endpoint: string, handlers: SocketHandlers) {
    const url = `${endpoint.replace(/^http/, "ws")}/v1/ws`;
    const socket = (this.#socket = new WebSocket(url, [SUBPROTOCOL, ...this.#findTransport()]));
    const fail = (reason: string) => {
      this.close();
      handlers.closed(reason);
    };
    socket.onopen = () => handlers.opened();
    socket.onclose = (event) => fail(event.reason || "the connection was closed");
    socket.onerror = () => fail("the connection failed");
    socket.onmessage = (event) => {
      const message = parse(event.data);
      if (message) handlers.received(message);
      else fail("the server sent a message that is not of this protocol");
    };
  }

  /** The number of bytes that the network has not taken yet. */
  get backlog(): number {
    return this.#socket.bufferedAmount;
  }

  send(text: string): void {
    if (this.#socket.readyState === WebSocket.OPEN) this.#socket.send(text);
  }

  /** Close the socket; no handler is called afterwards. */
  close(): void {
    const socket = this.#socket;
    socket.onopen = socket.onclose = socket.onerror = socket.onmessage = null;
    this.#unsubscribe?.();
    if (socket.readyState === WebSocket.CLOSED) return;
    const timer = setTimeout(() => this.#transport?.destroy(), CLOSE_MS);
    socket.onclose = () => clearTimeout(timer);
    socket.close();
  }

  /**
   * In Node, find the TCP socket under the WebSocket, by a mark among the offered subprotocols, which this returns.
   *
   * Node waits without limit for the peer to confirm a close, and has no call to abort a WebSocket. A member
   * that hangs would keep the process from exiting.
   */
  #findTransport(): string[] {
    const channels = builtin("node:diagnostics_channel");
    if (!channels) return [];
    const mark = `socket.${randomId()}`;
    const listener = ({ headers, socket }: { headers: string; socket: Transport }) => {
      if (!headers.includes(mark)) return;
      this.#transport = socket;
      queueMicrotask(() => this.#unsubscribe?.());
    };
    channels.subscribe(REQUEST_CHANNEL, listener);
    this.#unsubscribe = () => channels.unsubscribe(REQUEST_CHANNEL, listener);
    return [mark];
  }
}

function parse(data: unknown): ServerMessage | undefined {
  try {
    const message = JSON.parse(data as string) as ServerMessage;
    return message.header ? message : undefined;
  } catch {
    return undefined;
  }
}
