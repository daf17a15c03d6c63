"""The API over a WebSocket: handshake, greeting, frames of many requests and answers.

uvicorn hands an upgraded socket to `connection`, which then reads it without ASGI. The other
modules are the stages of that connection. docs/contributing/admission.md lists their limits, and
docs/reference/protocol.md describes the messages.

**Opening.** `handshake` answers the HTTP upgrade, and `greeting` registers or resumes the client,
whose ID makes retries safe.

**Input.** `frames` finds the messages, each of which carries many requests. `screening` admits
those of an untrusted caller one at a time, and `pieces` splits a very long message. Requests that
cannot start yet wait in `backlog`, where renewals may overtake them. Every request then goes to
`coordinator.api.dispatch`.

**Output.** `output` writes the answers of one turn as one message, and pauses their sources while
the client does not read. `parts` splits large answers, so that they do not delay renewals.

`named` adds the subprotocol with named JSON fields, and `description` documents it as AsyncAPI.
"""
