"""Every operation of the table is readable, convertible and described in the named subprotocol."""

from __future__ import annotations

import json
import re
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import msgspec
import pytest
import pytest_asyncio
from msgspec import Struct, inspect

from coordinator.all_domains import apis
from coordinator.api.http.conversion import is_id, is_part
from coordinator.api.http.params import MEMBER_FIELDS, stream_items
from coordinator.api.long_answers import with_encoded_list
from coordinator.server.websocket.named import NamedCodec
from coordinator_sdk.errors import Conflict
from coordinator_sdk.protocol import REQUESTS
from coordinator_sdk.protocol.frames import Header
from coordinator_sdk.protocol.kv import CompactResult, Credit
from coordinator_sdk.protocol.requests import answer_of
from tests.support.member import Running, running
from tests.support.named import to_json
from tests.support.steps import steps_of
from tools import typescript_types
from tools.manual.websocket_page import write_websocket

pytestmark = pytest.mark.asyncio(loop_scope="module")

HEADER = Header(1 << 62, 2, 3, 4)
SCALARS: dict[type[inspect.Type], Any] = {
    inspect.IntType: 1,
    inspect.StrType: "x",
    inspect.BytesType: b"\xff",
    inspect.BoolType: True,
}
JSON_TYPES = {"integer": int, "string": str, "boolean": bool, "array": list, "object": dict}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def member(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Running]:
    async with running(tmp_path_factory.mktemp("described"), domains=apis()) as made:
        yield made


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def document(member: Running) -> Any:
    return (await member.request("GET", "/asyncapi.json")).json


@pytest.fixture
def codec(member: Running) -> NamedCodec:
    return NamedCodec(member.serving.params, lambda item: pytest.fail(item.decode()))


def samples(info: inspect.Type, outer: tuple[type[Struct], ...] = ()) -> list[Any]:
    """Make a value of each choice of a type, with every field set."""
    if is_id(info):
        return [(1 << 62) + 1]
    if isinstance(info, inspect.StructType):
        if outer.count(info.cls) > 1:
            return []
        fields = [part for part in info.fields if part.name not in MEMBER_FIELDS]
        inner = (*outer, info.cls)
        return [info.cls(**{part.name: samples(part.type, inner)[0] for part in fields})]
    if isinstance(info, inspect.ListType):
        return [samples(info.item_type, outer)]
    if isinstance(info, inspect.DictType):
        return [{"k": samples(info.value_type, outer)[0]}]
    if isinstance(info, inspect.UnionType):
        choices = [each for each in info.types if not isinstance(each, inspect.NoneType)]
        return [value for each in choices for value in samples(each, outer)]
    return [SCALARS[type(info)]]


def sample(kind: type[Struct]) -> Any:
    return samples(inspect.type_info(kind))[0]


def resolved(node: Any, document: Any) -> Any:
    for step in node["$ref"].split("/")[1:] if "$ref" in node else ():
        node = document = document[step]
    return node


def matches(value: Any, schema: Any, document: Any) -> bool:
    """Check a value against a schema, strictly: a field that is not described does not match."""
    schema = resolved(schema, document)
    if choices := schema.get("oneOf") or schema.get("anyOf"):
        return any(matches(value, choice, document) for choice in choices)
    if "const" in schema or "enum" in schema:
        return value in schema.get("enum", [schema.get("const")])
    if type(value) is not JSON_TYPES.get(schema["type"], type(None)):
        return False
    if isinstance(value, list):
        return all(matches(each, schema["items"], document) for each in value)
    if isinstance(value, dict):
        fields = schema.get("properties", {})
        described = {name: fields.get(name) or schema.get("additionalProperties") for name in value}
        return value.keys() >= set(schema.get("required", ())) and all(
            each and matches(value[name], each, document) for name, each in described.items()
        )
    return "pattern" not in schema or bool(re.search(schema["pattern"], str(value)))


def is_described(message: Any, name: str, document: Any) -> bool:
    return matches(message, document["channels"]["socket"]["messages"][name]["payload"], document)


@pytest.mark.slow
async def test_every_operation_is_read_as_described(codec: NamedCodec, document: Any) -> None:
    """A request with every field set becomes the struct that it was made from."""
    for kind in REQUESTS:
        body, name = sample(kind), str(kind.__struct_config__.tag)
        params = {key: value for key, value in to_json(body).items() if key not in MEMBER_FIELDS}
        info = inspect.type_info(kind)
        assert isinstance(info, inspect.StructType)
        for part in info.fields:
            if isinstance(part.type, inspect.ListType) and is_part(part.type.item_type):
                del params[part.name][0]["namespace"]  # It is inherited.
        message = {"id": 1, "op": name, "params": params}
        _, requests, failures, _ = codec.decode_timed(json.dumps(message))
        assert (failures, [each.body for each in requests]) == ([], [body]), name
        assert is_described(message, name, document), name


@pytest.mark.slow
async def test_every_answer_is_written_as_described(codec: NamedCodec, document: Any) -> None:
    """Results and stream items match their schemas, also if their lists are encoded in parts."""

    def check(item: bytes, name: str) -> None:
        assert is_described(json.loads(codec.join_frame(HEADER, [item])), name, document), name

    def forms(value: Any) -> list[Any]:
        lists = {
            name: items
            for name, items in msgspec.structs.asdict(value).items()
            if isinstance(items, list) and isinstance(items[0], Struct)
        }
        parts = {name: codec.encode_items(value, name, items) for name, items in lists.items()}
        return [value, *(with_encoded_list(codec, value, *each) for each in parts.items())]

    for kind in set(REQUESTS) - {Credit}:
        name, answer = kind.__struct_config__.tag, answer_of(kind)
        for value in forms(sample(answer)) if answer else [None]:
            check(codec.encode_result(1, 2, value), f"{name}.result")
        for item in stream_items(kind):
            for encoded in map(codec.encode_value, forms(sample(item))):
                check(codec.encode_stream([1], encoded), f"{name}.item")
    check(codec.encode_failure(1, Conflict("no")), "error")
    check(codec.encode_closing(Conflict("no"), ["url"]), "closing")
    assert is_described(json.loads(codec.join_frame(HEADER, [])), "header", document)


@pytest.mark.slow
async def test_the_reference_is_complete(document: Any, tmp_path: Path) -> None:
    """All references of the document resolve, and its page has every operation and linked type."""
    for reference in set(re.findall(r'"\$ref": "([^"]+)"', json.dumps(document))):
        assert resolved({"$ref": reference}, document)
    (page,) = write_websocket(tmp_path, document)
    text = (tmp_path / page).read_text(encoding="utf-8")
    operations = set(re.findall(r"^## `(.+)`", text, re.MULTILINE))
    assert operations == {kind.__struct_config__.tag for kind in REQUESTS}
    types = set(re.findall(r"^### (.+)", text, re.MULTILINE))
    assert set(re.findall(r"\[(\w+)\]\(#", text)) <= types


async def test_the_requests_of_the_manual_are_valid(codec: NamedCodec, repository: Path) -> None:
    """Every request that the protocol's page prints is accepted."""
    page = (repository / "docs/reference/protocol.md").read_text(encoding="utf-8")
    lines = re.findall(r'^\{"id".*', page, re.MULTILINE)
    _, requests, failures, _ = codec.decode_timed(f"[{','.join(lines)}]")
    assert failures == []
    assert len(requests) == len(lines) > 0


async def test_no_number_is_too_large_for_javascript(codec: NamedCodec) -> None:
    """An integer that JavaScript would round is sent as a string."""
    for number, sent in ((2**53 - 1, 2**53 - 1), (2**53, str(2**53)), (-(2**60), str(-(2**60)))):
        items = [
            codec.encode_result(1, 2, CompactResult(number)),
            codec.encode_failure(1, Conflict("no", limits=[number])),
        ]
        result, error = map(json.loads, codec.messages(HEADER, items))
        assert result["result"] == {"revision": sent}
        assert error["error"]["details"] == {"limits": [sent]}


async def test_a_revision_of_16_digits_costs_no_second_conversion(codec):
    def cost(revision):
        return steps_of(lambda: codec.encode_result(1, 2, CompactResult(revision)))

    cost(1)
    assert cost(1_800_000_000_000_000) == cost(1) < cost(10**16)


@pytest.mark.medium
async def test_the_typescript_types_are_current() -> None:
    """The committed types are what the generator writes; `make fix` updates them."""
    assert typescript_types.TARGET.read_text(encoding="utf-8") == typescript_types.render()
