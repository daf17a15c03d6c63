"""Read configuration documents in JSON, TOML or YAML."""

from __future__ import annotations

import json
import sys
import tomllib
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from coordinator.cli import output
from coordinator.cli.errors import BAD_INPUT, CommandError, UsageError
from coordinator_sdk._config.document_type import DocumentType
from coordinator_sdk.files import text_of

if TYPE_CHECKING:
    from collections.abc import Callable


def read_document(word: str) -> dict[str, Any]:
    """Read a document.

    Args:
        word: The name of a file, or JSON that begins with a brace; empty or ``-`` for standard
            input. Files are JSON unless they are called ``.toml``, ``.yaml`` or ``.yml``.

    Raises:
        CommandError: It cannot be read or parsed, or is not a mapping.
    """
    if word.lstrip().startswith("{"):
        return _parse(word.encode("utf-8", "surrogateescape"), "the document", "")
    if word in ("", "-"):
        return _parse(output.read_input("the document"), "standard input", "")
    try:
        data = Path(word).read_bytes()
    except (OSError, ValueError) as error:
        if _is_json(word):
            return _parse(word.encode("utf-8", "surrogateescape"), "the document", "")
        reason = getattr(error, "strerror", None) or error
        raise CommandError(f"{word}: {reason}", BAD_INPUT) from None
    return _parse(data, word, Path(word).suffix.lower())


def check_model(document: dict[str, Any], model: str) -> None:
    """Validate a document against a type, imported from the current folder or the environment.

    Args:
        document: The document.
        model: Module and name, such as ``shop.settings:Checkout``.

    Raises:
        CommandError: The document does not match, or the type cannot be imported.
    """
    module, _, name = model.partition(":")
    sys.path.insert(0, str(Path.cwd()))
    try:
        kind: DocumentType[Any] = DocumentType(getattr(import_module(module), name), "--model")
    except Exception as error:
        raise UsageError(f"--model {model}: {error}") from None
    finally:
        sys.path.pop(0)
    try:
        kind.read(document)
    except ValueError as error:
        raise CommandError(f"the document does not fit {model}: {error}", BAD_INPUT) from None


def _parse(data: bytes, name: str, suffix: str) -> dict[str, Any]:
    load: Callable[[str], Any] = _load_json
    if suffix == ".toml":
        load = tomllib.loads
    elif suffix in (".yaml", ".yml"):
        load = _load_yaml
    try:
        value = load(text_of(data))
        json.dumps(value, allow_nan=False, default=str)
        # Round-trip through JSON (no dates, only string keys) to get what programs will see.
        document = msgspec.json.decode(msgspec.json.encode(value))
    except (ValueError, TypeError, RecursionError) as error:
        raise CommandError(f"{name}: {error}", BAD_INPUT) from None
    if not isinstance(document, dict):
        raise CommandError(f"{name}: a document must be a mapping, as in {{...}}", BAD_INPUT)
    return document


def _is_json(word: str) -> bool:
    try:
        json.loads(word)
    except ValueError:
        return False
    return True


def _load_json(text: str) -> Any:
    return json.loads(text, parse_constant=_refuse, object_pairs_hook=_unique)


def _load_yaml(text: str) -> Any:
    import yaml  # Slow to import, and rarely needed.

    class YamlLoader(yaml.SafeLoader):
        """Keeps mapping keys as strings; YAML would read ``on`` as a boolean."""

        def compose_mapping_node(self, anchor: Any) -> Any:
            node: Any = super().compose_mapping_node(anchor)
            names = [key for key, _ in node.value if key.tag != "tag:yaml.org,2002:merge"]
            for name in names:
                if isinstance(name, yaml.ScalarNode):
                    name.tag = "tag:yaml.org,2002:str"
            _unique([(str(name.value), None) for name in names])
            return node

    try:
        return yaml.load(text, YamlLoader)
    except yaml.YAMLError as error:
        raise ValueError(str(error)) from None


def _refuse(name: str) -> None:
    raise ValueError(f"JSON has no {name}")


def _unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Build a dict, and reject duplicate keys, which would lose a value."""
    values = dict(pairs)
    if len(values) < len(pairs):
        names = [name for name, _ in pairs]
        duplicate = next(name for name in names if names.count(name) > 1)
        raise ValueError(f"{duplicate!r} appears twice")
    return values
