"""What clients of etcd ask by gRPC, and what they are answered."""

from __future__ import annotations

import json
from typing import Any, Final

from google.protobuf.json_format import MessageToDict

from tests.compat.etcd_v3.client import Refused, connected
from tests.releases.answers import ask

RECORDS: Final = {"key": b"/skydns/example/svc/a", "range_end": b"/skydns/example/svc0"}
"""The DNS records of services, after the names below `_tag` and `_tcp`."""
SPAN: Final = {"key": b"grpc/", "range_end": b"grpc0"}
CALLS: Final[tuple[tuple[str, dict[str, Any]], ...]] = (
    ("KV/Put", {"key": b"grpc/a", "value": b"1"}),
    ("KV/Put", {"key": b"grpc/a", "value": b"2", "prev_kv": True}),
    ("KV/Put", {"key": b"grpc/b", "lease": 255}),
    ("KV/Range", SPAN),
    ("KV/Range", SPAN | {"revision": 1 << 52}),
    ("KV/DeleteRange", SPAN | {"prev_kv": True}),
    ("Lease/LeaseGrant", {"TTL": 60, "ID": 77}),
    ("Lease/LeaseTimeToLive", {"ID": 77, "keys": True}),
    ("Lease/LeaseTimeToLive", {"ID": 78}),
    ("Lease/LeaseRevoke", {"ID": 77}),
    ("Lease/LeaseRevoke", {"ID": 77}),
    ("Cluster/MemberList", {"linearizable": True}),
    ("Cluster/MemberPromote", {"ID": 77}),
    ("Maintenance/Status", {}),
    ("Maintenance/Alarm", {}),
    ("Maintenance/MoveLeader", {"targetID": 77}),
    ("Auth/AuthStatus", {}),
    ("Auth/Authenticate", {"name": "a", "password": "b"}),
    ("Auth/UserGet", {"name": "a"}),
    ("Auth/RoleList", {}),
    ("KV/Put", {"key": b"grpc/c", "value": b"1"}),
    ("KV/RangeStream", SPAN),
    ("KV/RangeStream", SPAN | {"sort_order": 2}),
    ("KV/RangeStream", RECORDS),
    ("KV/Range", RECORDS | {"keys_only": True}),
    ("KV/DeleteRange", RECORDS),
    ("Maintenance/Downgrade", {"action": 0, "version": "3.5.0"}),
    ("Maintenance/Downgrade", {"action": 1, "version": "3.5.0"}),
    ("Maintenance/Downgrade", {"action": 2}),
)


def register(url: str) -> None:
    """Register an instance that has names in DNS."""
    session = ask(url, "POST", "/v1/sessions", b'{"ttl_ms": 600000}')[1]["session"]
    instance = {"session": session, "instance": "one", "address": "10.0.0.5", "port": 80}
    status, answer = ask(url, "POST", "/v1/services/dns/instances", json.dumps(instance).encode())
    assert status < 300, answer


async def call_all(port: int) -> list[Any]:
    """Make one call after the other; gives the messages that came for each, or its refusal."""
    transcript: list[Any] = []
    async with connected(port) as grpc:
        for name, fields in CALLS:
            stream = grpc.stream(f"/etcdserverpb.{name}")
            stream.send(**fields, last=True)
            answers: list[Any] = [name]
            try:
                while True:
                    answer = MessageToDict(await stream.receive(), preserving_proto_field_name=True)
                    answers.append(answer)
            except StopAsyncIteration:
                transcript.append(answers)
            except Refused as refused:
                transcript.append([*answers, refused.code, refused.message])
    return transcript
