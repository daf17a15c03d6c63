"""Builds a valid request of any kind."""

from __future__ import annotations

from typing import Any

from msgspec import inspect

from coordinator_sdk.protocol.auth import KeyPermission
from coordinator_sdk.protocol.codec import MSGPACK
from coordinator_sdk.protocol.kv import (
    Txn,
)
from coordinator_sdk.protocol.publishing import MessageDraft


def body_of(kind: type[Any]) -> Any:
    """Build a request that passes validation."""
    own: dict[str, Any] = {
        "cluster.blame": {"key": b"k"},
        "cluster.grants": {"domain": "locks"},
        "discovery.new": {"token": "0" * 32},
        "discovery.get": {"token": "0" * 32},
        "discovery.register": {"token": "0" * 32, "peer_urls": ["http://h:1"]},
        "services.owner": {"leader": "x"},
        "schedules.set": {"every": "1s"},
        "quotas.set": {"namespace": "x"},
        "quotas.remove": {"namespace": "x"},
        "topics.publish_many": {"messages": [MessageDraft("x", b"x")]},
        "members.add": {"peer_urls": ["http://h:1"]},
        "members.update": {"peer_urls": ["http://h:1"]},
        "roles.grant": {"key": KeyPermission(0, b"k")},
        "roles.revoke": {"key": KeyPermission(0, b"k")},
        "last_will": {"frame": MSGPACK.encode_requests(0, [])},
        "sessions.open": {"application": "x"},
        "auth.init": {"password": "x"},
        "users.add": {"password": "x"},
        "users.change_password": {"password": "x"},
    }
    fields = {}
    info = inspect.type_info(kind)
    assert isinstance(info, inspect.StructType)
    for part in info.fields:
        if not part.required:
            continue
        inner = part.type.type if isinstance(part.type, inspect.Metadata) else part.type
        values: dict[Any, Any] = {
            inspect.IntType: 1,
            inspect.StrType: "passing" if part.name == "status" else "x",
            inspect.BytesType: b"x",
            inspect.ListType: [],
            inspect.StructType: Txn(),
        }
        fields[part.name] = values[type(inner)]
    return kind(**fields | own.get(str(kind.__struct_config__.tag), {}))
