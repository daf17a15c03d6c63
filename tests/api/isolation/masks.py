"""The only differences that two clusters may show: revisions, tokens, ids, times and limits.

A masked number still shows whether it is 0, since a token of 0 means that nobody holds a lock.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import Any

UNIX_MS = 10**12
CHOSEN_IDS_MAX = 1 << 24
"""The ids that the teams choose are smaller, and are compared."""


def _is_revision(field: str, value: Any) -> bool:
    """The generation of a group is the revision of its last change; an index counts entries."""
    names = "revision", "generation", "passed_generation", "rev", "raftIndex", "raftAppliedIndex"
    is_end_of_jump = field == "after" and isinstance(value, int) and value > UNIX_MS
    return is_end_of_jump or field in names or field.endswith(("_revision", "Revision"))


def _is_token(field: str, value: Any) -> bool:
    """Fencing tokens, and the random tokens of logins, API keys and discovery."""
    return field in ("token", "live_token", "secret")


def _is_id(field: str, value: Any) -> bool:
    """Ids that a server has chosen: at random, or from a revision or a counter."""
    if field == "id":
        return isinstance(value, int) or re.fullmatch(r"\d+\.\d+", value) is not None
    if field == "cluster" and isinstance(value, str):
        return re.fullmatch("[0-9a-f]{1,16}", value) is not None
    names = "cluster", "member", "client", "key", "cluster_id", "member_id", "leader"
    is_member = field == "ID" and value > CHOSEN_IDS_MAX
    return is_member or (field in names and isinstance(value, int))


def _is_time(field: str, value: Any) -> bool:
    """Points in time, and the rest of a lease; not durations that were set."""
    if field in ("remaining_ms", "TTL"):
        return bool(value > 0)
    return field.endswith("_ms") and isinstance(value, int) and value > UNIX_MS


def _is_cluster_limit(field: str, value: Any) -> bool:
    """How much of the cluster's quota is used, in etcd's Status."""
    return field in ("dbSize", "dbSizeInUse")


def _is_directory(field: str, value: Any) -> bool:
    """The two members need their own data directories."""
    return field == "data_dir"


FIELD_MASKS: dict[str, Callable[[str, Any], bool]] = {
    "revision": _is_revision,
    "token": _is_token,
    "id": _is_id,
    "time": _is_time,
    "limit": _is_cluster_limit,
    "directory": _is_directory,
}
TEXT_MASKS = {
    "revision": re.compile(r"(?<=^waiter/)\d+$"),
    "time": re.compile(r"(?<=retry after )\d+"),
    "token": re.compile(r"(?<=token )\d+"),
    "id": re.compile(r"\b[0-9a-f]{32}\b|(?<=127\.0\.0\.1:)\d+"),
}
"""The same within messages, names of records and addresses; the port of a connection is an id."""


def masked(value: Any, field: str = "") -> Any:
    """Replace what may differ by the name of its mask."""
    if isinstance(value, dict):
        return {name: masked(each, name) for name, each in value.items()}
    if isinstance(value, list):
        return [masked(each, field) for each in value]
    for name, applies in FIELD_MASKS.items():
        if value and applies(field, value):
            return f"<{name}>"
    if isinstance(value, str):
        for name, pattern in TEXT_MASKS.items():
            value = pattern.sub(f"<{name}>", value)
    return value


def differences(rich: Any, bare: Any, path: str = "") -> Iterator[str]:
    """Describe the places at which two answers differ."""
    if isinstance(rich, dict) and isinstance(bare, dict) and list(rich) == list(bare):
        for name in rich:
            yield from differences(rich[name], bare[name], f"{path}.{name}")
    elif isinstance(rich, list) and isinstance(bare, list) and len(rich) == len(bare):
        for at, pair in enumerate(zip(rich, bare, strict=True)):
            yield from differences(*pair, f"{path}[{at}]")
    elif rich != bare:
        yield f"{path}: {rich!r} with the data of team B, {bare!r} without"
