"""Find the fields of a document that its model ignores, such as misspelt ones.

The document is compared with the decoded value rather than with the model's annotations, so unions,
generics and forward references are already resolved.
"""

from __future__ import annotations

import dataclasses
import difflib
from collections import deque
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any, Final

import msgspec

if TYPE_CHECKING:
    from ._document_type import DocumentType

_PROBE: Final = {"\0": [None]}
"""A value that no typed field accepts."""


def unknown_fields(model: DocumentType[Any], document: dict[str, Any]) -> Iterator[str]:
    """Describe each field, at any depth, that has no effect on the model.

    Raises:
        ValueError: The document does not match the model.
    """
    for path, mapping, key, known in _unmatched(document, model.read(document), ""):
        # The tag of a union and the input of a validator are read without being fields.
        original, mapping[key] = mapping[key], _PROBE
        try:
            model.read(document)
        except ValueError:
            continue
        finally:
            mapping[key] = original
        near = difflib.get_close_matches(key, known, 1)
        yield f"{path}: unknown field" + (f" (did you mean {near[0]}?)" if near else "")


def _unmatched(
    written: Any, value: Any, path: str
) -> Iterator[tuple[str, dict[str, Any], str, list[str]]]:
    """Yield each key without a field: its path, its mapping, itself, and the valid keys."""
    if getattr(value, "__pydantic_root_model__", False):
        yield from _unmatched(written, value.root, path)
    elif isinstance(written, list) and isinstance(value, list | tuple | deque):
        for index, (item, decoded) in enumerate(zip(written, value, strict=False)):
            yield from _unmatched(item, decoded, f"{path}[{index}]")
    elif isinstance(written, dict) and (fields := _fields(written, value)) is not None:
        for key, item in written.items():
            inner_path = f"{path}.{key}" if path else key
            if key in fields:
                yield from _unmatched(item, fields[key], inner_path)
            else:
                yield inner_path, written, key, list(fields)


def _fields(written: dict[str, Any], value: Any) -> dict[str, Any] | None:
    """Return the parts of a value by their keys in a document; None if it has no fields."""
    model = type(value)
    if isinstance(value, Mapping):
        if len(value) == len(written) and not any(key in value for key in written):
            if not all(type(key) is str for key in value):  # The keys were converted.
                return dict(zip(written, value.values(), strict=True))
        return {str(getattr(key, "value", key)): item for key, item in value.items()}
    if hasattr(model, "__pydantic_validator__"):
        return _pydantic_fields(written, value)
    if isinstance(value, msgspec.Struct):
        names = dict(zip(model.__struct_encode_fields__, model.__struct_fields__, strict=True))
    elif dataclasses.is_dataclass(model):
        names = {field.name: field.name for field in dataclasses.fields(model)}
    elif hasattr(model, "__attrs_attrs__"):
        names = {field.name: field.name for field in model.__attrs_attrs__}
    else:
        return None
    return {key: getattr(value, name, None) for key, name in names.items()}


def _pydantic_fields(written: dict[str, Any], value: Any) -> dict[str, Any]:
    model = type(value)
    config = getattr(model, "model_config", None) or getattr(model, "__pydantic_config__", {})
    by_name = config.get("populate_by_name") or config.get("validate_by_name")
    fields: dict[str, Any] = dict.fromkeys(written) if config.get("extra") == "allow" else {}
    declared = getattr(model, "__pydantic_fields__", None) or getattr(model, "model_fields", {})
    for name, field in declared.items():
        alias = field.validation_alias or field.alias or name
        for choice in [*getattr(alias, "choices", [alias]), *([name] if by_name else [])]:
            key, *deeper = getattr(choice, "path", [choice])
            fields[key] = None if deeper else getattr(value, name, None)
    return fields
