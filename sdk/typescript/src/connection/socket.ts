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
    const url = new URL(`${endpoint.replace(/^http/, "ws")}/v1/ws`);
    this.#findTransport(url);
    const socket = (this.#socket = new WebSocket(url, SUBPROTOCOL));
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
   * In Node, find the TCP socket under the WebSocket, by a mark in its URL.
   *
   * Node waits without limit for the peer to confirm a close, and has no call to abort a WebSocket. A member
   * that hangs would keep the process from exiting.
   */
  #findTransport(url: URL): void {
    const channels = builtin("node:diagnostics_channel");
    if (!channels) return;
    url.searchParams.set("socket", randomId());
    const listener = ({ request, socket }: { request: { path: string }; socket: Transport }) => {
      if (!request.path.endsWith(url.search)) return;
      this.#transport = socket;
      queueMicrotask(() => this.#unsubscribe?.());
    };
    channels.subscribe(REQUEST_CHANNEL, listener);
    this.#unsubscribe = () => channels.unsubscribe(REQUEST_CHANNEL, listener);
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
