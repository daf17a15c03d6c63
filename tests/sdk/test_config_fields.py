"""Misspelt fields of a configuration document are found in every kind of model."""

from dataclasses import dataclass, field
from typing import Any, TypedDict

import msgspec
import pydantic
import pytest

from coordinator_sdk.config._document_type import DocumentType
from coordinator_sdk.config._unknown_fields import unknown_fields


@dataclass
class Data:
    size: int = 1


class Tagged(msgspec.Struct, tag=True):
    length: int = msgspec.field(default=1, name="size")


class Typed(TypedDict, total=False):
    size: int


class Aliased(pydantic.BaseModel):
    length: int = pydantic.Field(1, alias="size")


@pydantic.dataclasses.dataclass
class Validated:
    size: int = 1


class Open(pydantic.BaseModel, extra="allow"):
    free: dict[str, Any] = {}


class Outer(pydantic.BaseModel):
    parts: list[Aliased] = []
    by_port: dict[int, Data] = {}


@dataclass
class Nested:
    parts: list[Tagged] = field(default_factory=list)
    by_port: dict[int, Typed | None] = field(default_factory=dict)


def unknown(model: Any, document: dict[str, Any]) -> list[str]:
    """Return the paths of the fields that a model ignores."""
    return [each.split(":")[0] for each in unknown_fields(DocumentType(model, "model"), document)]


@pytest.mark.parametrize("model", [Data, Tagged, Typed, Aliased, Validated])
def test_a_misspelt_field_is_named(model: Any) -> None:
    """A field counts under the name that it has in documents."""
    assert unknown(model, {"size": 2}) == []
    assert unknown(model, {"size": 2, "szie": 2, "length": 2}) == ["szie", "length"]


@pytest.mark.parametrize("model", [Outer, Nested])
def test_a_nested_field_is_named_with_its_path(model: Any) -> None:
    """Lists and mappings are searched, too."""
    document = {"parts": [{"size": 2}, {"szie": 2}], "by_port": {"80": {"szie": 2}}}
    assert unknown(model, document) == ["parts[1].szie", "by_port.80.szie"]


def test_fields_that_a_model_reads_are_accepted() -> None:
    """Tags, the keys of a dict and explicitly allowed extra fields are not mistakes."""
    assert unknown(Tagged, {"type": "Tagged"}) == []
    assert unknown(dict, {"any": {"thing": 1}}) == []
    assert unknown(Open, {"extra": 1, "free": {"any": 1}}) == []
