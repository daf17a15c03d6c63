"""On every front end, refusing a request costs no work for each of its surplus elements."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import Struct
from msgspec.structs import replace
from pydantic import ValidationError

from coordinator.api.admission.settings import Limits
from coordinator.api.checks import check_struct
from coordinator.api.element_counts import LEASES_PER_RENEWAL, check_counts
from coordinator.api.http.params import ParamsReader
from coordinator.compat.etcd_v3.messages import translate
from coordinator.net.grpc.classes import METHODS
from coordinator.operations import keyspace
from coordinator.server.websocket.counting_decoder import CountingDecoder
from coordinator.state.keyspace.check import OPS_MAX, check
from coordinator.wire.etcd_texts import TOO_MANY_OPERATIONS
from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.codec import JSON, MSGPACK, Codec
from coordinator_sdk.protocol.consumers import DeadLetterDrop, DeadLetterReplay, MessageTake
from coordinator_sdk.protocol.kv import LeaseKeepAlive, Put, Txn
from coordinator_sdk.protocol.limits import EndedBatch, LimitTake
from coordinator_sdk.protocol.services import ServiceDiscover, ServiceHistory, ServiceRegister
from coordinator_sdk.protocol.sessions import SessionOpen
from coordinator_sdk.protocol.signals import SignalSend
from coordinator_sdk.protocol.topics import TopicPublish
from tests.support.call_counts import counted_calls
from tests.support.member import few, running
from tests.support.named import to_json
from tests.support.steps import steps_of

MANY = 20_000
TRANSACTIONS = st.recursive(
    st.just(Txn()), lambda inner: st.builds(Txn, st.just([]), st.lists(inner), st.lists(inner))
)


def refusal(work: Callable[..., object], *arguments: Any) -> tuple[str, dict[str, Any]] | None:
    try:
        work(*arguments)
    except InvalidRequest as error:
        return error.message, error.details
    return None


@pytest.mark.medium
@given(TRANSACTIONS, st.integers(1, 8))
def test_the_early_count_agrees_with_the_check_of_a_transaction(txn: Txn, ops_max: int) -> None:
    """Both refuse the same nested transactions, with the same error."""
    assert refusal(check_counts, Txn, to_json(txn), ops_max) == refusal(check, txn, ops_max)


@pytest.mark.medium
@pytest.mark.parametrize(
    ("path", "op", "builder"),
    [("/v1/kv/txn", {"type": "txn"}, "_struct"), ("/v3/kv/txn", {"request_txn": {}}, "_fill_list")],
)
async def test_http_counts_by_the_configured_limit(
    tmp_path: Path, path: str, op: dict[str, Any], builder: str
) -> None:
    """A transaction at a raised limit is served, and nothing is built from a longer one."""
    async with running(tmp_path, limits=few(txn_ops=1100)) as member:
        assert (await member.request("POST", path, {"success": [op] * 1100})).status == 200
        with counted_calls() as calls:
            answer = await member.request("POST", path, {"success": [op] * 1101})
        assert answer.status == 400
        assert TOO_MANY_OPERATIONS in answer.body.decode()
        assert calls.count(builder) == 0


def test_grpc_counts_before_it_translates() -> None:
    """That includes the operations of a nested transaction."""
    request = METHODS["/etcdserverpb.KV/Txn"].request(
        success=[{"request_txn": {"failure": [{}] * MANY}}]
    )
    assert refusal(translate.txn_of, request)
    assert steps_of(lambda: refusal(translate.txn_of, request)) < MANY / 100


@pytest.mark.medium
@pytest.mark.parametrize("codec", [JSON, MSGPACK], ids=["json", "msgpack"])
def test_a_positional_frame_loses_only_the_requests_with_too_many_elements(codec: Codec) -> None:
    """Large requests within their limits are decoded."""
    accepted: list[Struct] = [
        Put(b"k", bytes(100_000)),
        LeaseKeepAlive([1 << 60] * LEASES_PER_RENEWAL),
    ]
    refused: list[Struct] = [
        Txn(failure=[Txn()] * MANY),
        LeaseKeepAlive([1 << 60] * (LEASES_PER_RENEWAL + 1)),
        SessionOpen(1000, metadata=dict.fromkeys(map(str, range(MANY)), "")),
    ]
    decoder = CountingDecoder((Put, Txn, LeaseKeepAlive, SessionOpen), codec, OPS_MAX)
    frame = codec.encode_requests(1, list(enumerate([*accepted, *refused], 1)), 7)
    floor, requests, failures, sent_ms = decoder.decode_timed(frame)
    assert (floor, [each.body for each in requests], sent_ms) == (1, accepted, 7)
    fields = {id: error.details["field"] for id, error in failures}
    assert fields == {3: "failure", 4: "leases", 5: "metadata"}


def test_named_parameters_are_counted_before_they_are_validated() -> None:
    """The error is about their number, although each of them is invalid too."""
    reader = ParamsReader(keyspace.operations(Limits()), OPS_MAX)
    with pytest.raises(InvalidRequest, match=TOO_MANY_OPERATIONS):
        reader.read(Txn, {"success": [{}] * MANY})


@pytest.mark.parametrize("plain", [{"success": [{}] * 100}, dict.fromkeys(map(str, range(100)))])
def test_validation_stops_at_the_first_wrong_item_or_unknown_field(plain: dict[str, Any]) -> None:
    """An error takes far more memory than its cause, and only one is reported."""
    model = ParamsReader(keyspace.operations(Limits()), OPS_MAX).model(Txn)
    with pytest.raises(ValidationError) as caught:
        model.model_validate(plain)
    assert caught.value.error_count() == 1


@pytest.mark.parametrize(
    ("body", "field", "limit"),
    [
        (ServiceRegister("default", "web", 1), "tags", 64),
        (ServiceRegister("default", "web", 1), "metadata", 64),
        (ServiceDiscover("default", "web"), "tags", 64),
        (TopicPublish("default", "t", b""), "headers", 64),
        (SignalSend("default", "t", b""), "headers", 64),
        (SessionOpen(1000), "metadata", 256),
        (LimitTake("default", "api", 1, "me", 1, 1, 1), "ended", 100),
        (ServiceHistory("default", "web"), "instances", 100),
        (MessageTake("default", "g", 1), "topics", 100),
        (DeadLetterReplay("default", "g"), "ids", 100),
        (DeadLetterDrop("default", "g"), "ids", 100),
    ],
)
def test_every_count_names_the_real_limit(body: Struct, field: str, limit: int) -> None:
    """The early count and the check of the fields agree, however long the list is."""
    for count in (limit, limit + 1, MANY):
        items: Any = [f"n{number}" for number in range(count)]
        if field == "ended":
            items = [EndedBatch(name, 1, 0) for name in items]
        elif isinstance(getattr(body, field), dict):
            items = dict.fromkeys(items, "")
        early = refusal(check_counts, type(body), {field: items}, OPS_MAX)
        assert early == refusal(check_struct(type(body)), replace(body, **{field: items}))
        assert early is None if count == limit else f" {limit} " in str(early)
