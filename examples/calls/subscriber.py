"""Follows topics over WebSocket, without the SDK. To resume after a restart, save `params`."""

import base64
import itertools
import json
import ssl
import time

from websockets.exceptions import ConnectionClosed, InvalidStatus, InvalidURI, WebSocketException
from websockets.sync.client import connect

URLS = ["ws://127.0.0.1:2379/v1/ws"]  # List every member.
params = {"pattern": "builds.>", "start": "earliest", "after": {}}


def handle(item):
    if item["type"] == "ready":
        params.setdefault("ready_revision", item["revision"])
    elif item["type"] == "truncated":
        print("messages were removed from", item["topic"])
        params["after"][item["topic"]] = item["first_sequence"] - 1
    elif item["type"] == "messages":
        if not item["messages"]:
            params["seen_revision"] = item["revision"]
        for message in item["messages"]:
            text = message["payload"]
            payload = base64.b64decode(text) if message["encoding"] == "base64" else text.encode()
            print(message["topic"], message["sequence"], payload)
            params["after"][message["topic"]] = message["sequence"]


def is_refusal(error):
    """Return whether a retry at the same member would fail in the same way."""
    if isinstance(error, ConnectionClosed):
        return error.rcvd is not None and error.rcvd.code == 1009  # The request is too large.
    if isinstance(error, InvalidStatus):
        return error.response.status_code in (400, 401, 403, 404)
    return isinstance(error, InvalidURI | ssl.SSLCertVerificationError)


refusals = 0
for url in itertools.cycle(URLS):
    try:  # The library sends pings, which detect a dead member.
        with connect(url, subprotocols=["coordinator.v2.json"], max_size=None) as socket:
            socket.send(json.dumps({"id": 1, "op": "topics.subscribe", "params": params}))
            for answer in map(json.loads, socket):
                if answer["type"] == "item":
                    handle(answer["item"])
                elif answer["type"] == "error":
                    if not answer["error"]["retryable"]:
                        raise SystemExit(answer["error"]["message"])
                    break
    except (OSError, WebSocketException) as error:
        refusals = refusals + 1 if is_refusal(error) else 0
        if refusals == len(URLS):
            raise SystemExit(f"cannot subscribe: {error}") from None
    else:
        refusals = 0
    time.sleep(0.2)
