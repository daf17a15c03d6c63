"""The JSON of every answer and stream item is that of release 0.15.0, whose code is the oracle."""

from __future__ import annotations

import json
from random import Random
from typing import Any

import msgspec
import pytest
from msgspec import Struct, inspect

from coordinator.api.http.conversion import ENUMS, is_id
from coordinator.api.http.json_writer import HTTP_JSON, SOCKET_JSON
from coordinator.api.http.params import stream_items
from coordinator.api.long_answers import with_encoded_list
from coordinator_sdk.protocol import REQUESTS
from coordinator_sdk.protocol.frames import Header
from coordinator_sdk.protocol.requests import answer_of
from tests.releases.released import release_of

pytestmark = pytest.mark.medium

SEED = 15
VALUES_PER_TYPE = 25
DEPTH_MAX = 4
INTEGERS = [0, 1, -1, 18 * 10**14, 2**53 - 1, 2**53, 1 - 2**53, -(2**53), 2**63 - 1, -(2**63)]
TEXTS = ["", "web", 'a"b\\c\n\0', "Köln 🙂", ":12345678901234567890"]
BYTES = [*(text.encode() for text in TEXTS), b"\xff", b"a\xc3", b"\xed\xa0\x80"]

ORACLE = """
import json, sys
import msgspec
from coordinator.api.http.conversion import to_json
from coordinator.server.websocket.named import _json
from coordinator_sdk.protocol import REQUESTS

def below(kind):
    return [each for child in kind.__subclasses__() for each in (child, *below(child))]

kinds = {
    kind.__name__: kind
    for kind in below(msgspec.Struct)
    if kind.__module__.startswith("coordinator_sdk.protocol")
}

def written(lineage, packed):
    kind = next((kinds[name] for name in lineage if name in kinds), None)
    if kind is None:
        return None
    value = msgspec.msgpack.decode(bytes.fromhex(packed), type=kind)
    plains = [to_json(value, named=named) for named in (False, True)]
    return [encode(plain).decode() for encode in (msgspec.json.encode, _json) for plain in plains]

json.dump(
    {
        "operations": [kind.__struct_config__.tag for kind in REQUESTS],
        "fields": {name: kind.__struct_fields__ for name, kind in kinds.items()},
        "written": [written(*one) for one in json.load(sys.stdin)],
    },
    sys.stdout,
)
"""
"""Writes each value for HTTP and for the WebSocket, as an answer and as a stream item."""


def made_up(info: inspect.Type, random: Random, depth: int = 0) -> Any:
    """Make a random value of a type, from the values that are hardest to write."""
    count = random.randrange(4) if depth < DEPTH_MAX else 0
    if is_id(info):
        return random.choice([0, 10**15, random.getrandbits(63)])
    if isinstance(info, inspect.StructType):
        fields = {part.name: made_up(part.type, random, depth + 1) for part in info.fields}
        for name in fields:
            if enum := ENUMS.get((info.cls.__name__, name)):
                fields[name] = int(random.choice(list(enum)))
        return info.cls(**fields)
    if isinstance(info, inspect.ListType):
        return [made_up(info.item_type, random, depth) for _ in range(count)]
    if isinstance(info, inspect.DictType):
        return {key: made_up(info.value_type, random, depth) for key in random.sample(TEXTS, count)}
    if isinstance(info, inspect.UnionType):
        return made_up(random.choice(info.types), random, depth)
    choices: dict[type[inspect.Type], list[Any]] = {
        inspect.IntType: INTEGERS,
        inspect.StrType: TEXTS,
        inspect.BytesType: BYTES,
        inspect.BoolType: [False, True],
        inspect.NoneType: [None],
    }
    return random.choice(choices[type(info)])


@pytest.fixture(scope="module")
def values() -> list[Struct]:
    """Answers and stream items of every operation, and headers."""
    kinds = [each for kind in REQUESTS for each in (answer_of(kind), *stream_items(kind)) if each]
    infos, random = inspect.multi_type_info(dict.fromkeys([Header, *kinds])), Random(SEED)
    return [made_up(info, random) for info in infos for _ in range(VALUES_PER_TYPE)]


def lineage(value: Struct) -> list[str]:
    """Name the class of a value and its bases, as the release may know only one of those."""
    return [kind.__name__ for kind in type(value).__mro__]


def without_new_fields(plain: Any, value: Any, released: dict[str, list[str]]) -> Any:
    """Remove from the JSON of a value the fields that its structs have gained since the release."""
    if isinstance(value, list):
        return [without_new_fields(*pair, released) for pair in zip(plain, value, strict=True)]
    if not isinstance(value, Struct):
        return plain
    old = next(released[name] for name in lineage(value) if name in released)
    new = set(value.__struct_fields__) - set(old)
    return {
        name: without_new_fields(inner, getattr(value, name, None), released)
        for name, inner in plain.items()
        if name.removesuffix("_encoding") not in new
    }


def test_every_answer_is_written_as_the_release_wrote_it(values: list[Struct]) -> None:
    """Names, values, types and order are the same, over HTTP and over the WebSocket."""
    packed = [(lineage(value), msgspec.msgpack.encode(value).hex()) for value in values]
    done = release_of(10).run("-c", ORACLE, stdin=json.dumps(packed))
    assert done.returncode == 0, done.stderr
    oracle = json.loads(done.stdout)
    compared: set[Any] = {None}
    forms = [(writer, named) for writer in (HTTP_JSON, SOCKET_JSON) for named in (False, True)]
    for value, texts in zip(values, oracle["written"], strict=True):
        if texts is not None:
            compared.add(type(value))
            for (writer, named), expected in zip(forms, texts, strict=True):
                plain = json.loads(writer.encode(value, named=named))
                known = without_new_fields(plain, value, oracle["fields"])
                assert msgspec.json.encode(known).decode() == expected
    released = [kind for kind in REQUESTS if kind.__struct_config__.tag in oracle["operations"]]
    assert len(released) == len(oracle["operations"])
    assert {answer_of(kind) for kind in released} <= compared


def test_a_list_that_is_encoded_in_parts_is_written_alike(values: list[Struct]) -> None:
    """Long lists and cached ones take this way."""
    lists = [
        (value, name, items)
        for value in values
        for name, items in msgspec.structs.asdict(value).items()
        if isinstance(items, list) and items and isinstance(items[0], Struct)
    ]
    assert lists
    for value, name, items in lists:
        for writer in (HTTP_JSON, SOCKET_JSON):
            halves = (items[:2], items[2:])
            parts = [part for half in halves for part in writer.encode_items(value, name, half)]
            joined = with_encoded_list(writer, value, name, parts)
            assert writer.encode(joined) == writer.encode(value)
