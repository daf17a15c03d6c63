"""The forms of the names below ``consul.``.

They are those of "Perform static DNS queries" in Consul's manual, and of RFC 2782.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable


class Subject(NamedTuple):
    """What a name refers to, in lowercase; a tag or datacenter that it omits is empty."""

    kind: Literal["service", "node", "addr"]
    name: str
    tag: str = ""
    datacenter: str = ""


def subject_of(labels: Iterable[bytes], *, is_srv: bool) -> Subject | None:
    """Return what the labels before ``consul.`` refer to; None if they have no known form.

    A datacenter may follow any form. An ambiguous name is read without one, so
    ``a.service.node`` is the node ``a.service``.
    """
    words = [label.decode(errors="replace").lower() for label in labels]
    if subject := _match_form(words, is_srv=is_srv):
        return subject
    if subject := _match_form(words[:-1], is_srv=is_srv):
        return subject._replace(datacenter=words[-1])
    return None


def _match_form(words: list[str], *, is_srv: bool) -> Subject | None:
    match words:
        case [name, "_tcp", "service"] if name.startswith("_"):
            return Subject("service", name[1:])
        case [name, tag, "service"] if name.startswith("_") and tag.startswith("_"):
            return Subject("service", name[1:], tag[1:])
        case [*tag_parts, name, "service"]:
            return Subject("service", name, ".".join(tag_parts))
        case [*parts, "node"] if parts:
            return Subject("node", ".".join(parts))
        case [*parts, "addr"] if parts:
            return Subject("addr", ".".join(parts))
        case [*_, last] if is_srv and last.startswith("_"):
            return _match_form([*words, "service"], is_srv=is_srv)
        case _:
            return None
