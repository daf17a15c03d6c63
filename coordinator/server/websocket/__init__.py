"""The API over a WebSocket: handshake, greeting, frames of many requests and answers."""
