/**
 * In Node, the TCP socket under a WebSocket, found through diagnostics channels. In a browser this does nothing.
 *
 * Node's WebSocket does not say why it could not connect, and can't be aborted: a member that hangs during the TLS
 * handshake or the closing one would keep the process from exiting.
 */

import { builtin, randomId, type WebSocketFactory } from "../platform.ts";

interface TcpSocket {
  destroy(error: Error): void;
}

const standardWebSocket: WebSocketFactory = (url, protocols) => new WebSocket(url, protocols);

const channels = builtin("node:diagnostics_channel");

export class Transport {
  /** Why the connection could not be made, such as a certificate that is not trusted. */
  failure: string | undefined;
  #socket: TcpSocket | undefined;
  readonly #subscriptions: (() => void)[] = [];

  /** Open a WebSocket. Its request is recognized by a mark among the offered subprotocols. */
  open(url: string, subprotocol: string, create = standardWebSocket): WebSocket {
    if (!channels) return create(url, [subprotocol]) as WebSocket;
    const mark = `socket.${randomId()}`;
    // A new TCP socket is created within the constructor; one that is reused shows when the request is sent.
    const stop = subscribe("net.client.socket", ({ socket }: { socket: TcpSocket }) => (this.#socket = socket));
    let webSocket: WebSocket;
    try {
      webSocket = create(url, [subprotocol, mark]) as WebSocket;
    } finally {
      stop();
    }
    this.#subscriptions.push(
      subscribe("undici:client:sendHeaders", ({ headers, socket }: { headers: string; socket: TcpSocket }) => {
        if (headers.includes(mark)) this.#socket = socket;
      }),
      subscribe("undici:request:error", ({ request, error }: { request: { headers: unknown }; error: Error }) => {
        if (String(request.headers).includes(mark)) this.failure = error.message.trim() || undefined;
      }),
    );
    return webSocket;
  }

  stopObserving(): void {
    for (const stop of this.#subscriptions.splice(0)) stop();
  }

  destroy(): void {
    this.#socket?.destroy(new Error("the client closed this connection"));
  }
}

function subscribe(channel: string, listener: (message: never) => void): () => void {
  channels?.subscribe(channel, listener);
  return () => channels?.unsubscribe(channel, listener);
}
