"""The service ``invoices``: a synchronous WSGI application that bills each order once.

coordctl run invoices --port 8001 -- gunicorn examples.order_system.invoices:app -b 127.0.0.1:8001
"""

from __future__ import annotations

import json
from wsgiref.types import StartResponse, WSGIEnvironment

from coordinator_sdk import CoordinatorError
from coordinator_sdk.sync import Client

from . import common

common.log_warnings()
client = Client()  # Each worker connects on its first call.


def app(environ: WSGIEnvironment, start_response: StartResponse) -> list[bytes]:
    """Bill the posted order, unless it has an invoice already."""
    order = json.load(environ["wsgi.input"])
    key = common.INVOICED_PREFIX + order["id"]
    try:
        with client.locks.lock(f"invoices/{order['id']}") as lock:
            if client.kv.get(key) is None:
                client.kv.put(key, order["item"], guard=lock)
    except CoordinatorError as error:
        start_response("503 Service Unavailable", [])
        return [error.code.encode()]
    start_response("201 Created", [])
    return []
