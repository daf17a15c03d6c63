"""Builds the error of a refused request, which names the missing permission. Pure.

The error must not reveal anything stored. So the rule is evaluated once more against an empty
state, and the checks that fail there are named: they follow from the request and the caller's own
rights alone. If the rule passes there, the cause lies in stored data, such as the owner of a
session, and the error quotes the rule instead.
"""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING, Any, Final

from msgspec import Struct

from coordinator.state.keyspace.keyspace import Keyspace
from coordinator.state.permissions.rights import Rights
from coordinator.state.permissions.rules import may_read_grant, may_use_guard
from coordinator.state.permissions.store import AuthStore
from coordinator.wire import features
from coordinator_sdk.errors import PermissionDenied
from coordinator_sdk.protocol.auth import PERMISSION_DENIED
from coordinator_sdk.protocol.kv import Guard

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.state.permissions.rules import Requester, Rule

ALTERNATIVES_MAX: Final = 5
"""How many permissions one error names."""
SHOWN_MAX: Final = 256
"""Longer names and keys are cut, because the error is stored for retries."""

Permission = dict[str, str]
"""``action`` with ``namespace`` and ``name``, or with ``key`` and ``range_end``."""


def refusal_of(rule: Rule, requester: Requester, request: Any) -> PermissionDenied:
    """Return the error for a request that its rule has refused.

    Its detail ``missing`` lists permissions of which one is needed next. The list is empty if the
    refusal is not due to a single permission.
    """
    assert rule.allows is not None
    usable_guards = {
        (guard.namespace, guard.name)
        for guard in _guards(request)
        if may_use_guard(requester, guard)
    }
    recorder = _Recorder(requester.rights, usable_guards)
    auth, keyspace = _empty_state()
    passes = rule.allows(requester._replace(rights=recorder, auth=auth, keyspace=keyspace), request)
    missing = _missing_for_guards(requester, request) if passes else recorder.missing
    needs = " or ".join(map(_describe, missing)) or _quote_rule(rule, requester, request)
    return PermissionDenied(f"{PERMISSION_DENIED}: needs {needs}", missing=missing)


def refusal_of_unknown(rule: Rule, requester: Requester, request: Any) -> PermissionDenied:
    """Return the error for a caller that has neither a user record nor a role rule.

    Such a caller is refused even what needs no particular permission; it then needs any role.
    """
    missing = refusal_of(rule, requester, request).details["missing"]
    needs = " or ".join(map(_describe, missing)) or "a role"
    cause = f"there is no user {_shown(requester.actor)!r}, and no role rule applies"
    return PermissionDenied(f"{PERMISSION_DENIED}: needs {needs}; {cause}", missing=missing)


def _missing_for_guards(requester: Requester, request: Any) -> list[Permission]:
    """Return the permission that allows the first guard of another user's session, if any."""
    for guard in _guards(request):
        if not may_use_guard(requester, guard):
            recorder = _Recorder(requester.rights, set())
            may_read_grant(
                requester._replace(rights=recorder), guard.kind, guard.namespace, guard.name
            )
            return recorder.missing
    return []


class _Recorder(Rights):
    """Answers like the given rights, and records the checks that fail."""

    __slots__ = ("_usable_guards", "missing")

    def __init__(self, rights: Rights, usable_guards: set[tuple[str, str]]) -> None:
        for slot in Rights.__slots__:
            setattr(self, slot, getattr(rights, slot))
        self._usable_guards = usable_guards
        self.missing: list[Permission] = []

    def may_read(self, key: bytes, range_end: bytes = b"") -> bool:
        return super().may_read(key, range_end) or self._lacks("read", key=key, range_end=range_end)

    def may_write(self, key: bytes, range_end: bytes = b"") -> bool:
        is_allowed = super().may_write(key, range_end)
        return is_allowed or self._lacks("write", key=key, range_end=range_end)

    def may(self, action: str, namespace: str = "", name: str = "") -> bool:
        if action.endswith(":read") and (namespace, name) in self._usable_guards:
            return True  # In the empty state the holder of a grant would have to be its reader.
        is_allowed = super().may(action, namespace, name)
        return is_allowed or self._lacks(action, namespace=namespace, name=name)

    def may_all(self, action: str, namespace: str, prefix: str) -> bool:
        is_allowed = super().may_all(action, namespace, prefix)
        return is_allowed or self._lacks(action, namespace=namespace, name=f"{prefix}*")

    def may_some(self, action: str, namespace: str = "") -> bool:
        return super().may_some(action, namespace) or self._lacks(action, namespace=namespace)

    def may_anywhere(self, action: str) -> bool:
        return super().may_anywhere(action) or self._lacks(action)

    def _lacks(self, action: str, **place: str | bytes) -> bool:
        if action.startswith("cluster:"):
            place = {}  # Such an action is granted for the whole cluster.
        permission = {"action": action} | {
            field: _shown(value) for field, value in place.items() if value
        }
        if permission not in self.missing and len(self.missing) < ALTERNATIVES_MAX:
            self.missing.append(permission)
        return False


@cache
def _empty_state() -> tuple[AuthStore, Keyspace]:
    return AuthStore(), Keyspace()


def _guards(request: Any) -> Iterator[Guard]:
    """Yield the guards of a request, including those of nested operations."""
    pending = [request]
    while pending:
        part = pending.pop()
        if isinstance(part, Guard):
            yield part
        elif isinstance(part, Struct):
            pending += (getattr(part, name) for name in part.__struct_fields__)
        elif isinstance(part, list):
            pending += part


def _shown(value: str | bytes) -> str:
    start = value[:SHOWN_MAX]
    text = start.decode("utf-8", "backslashreplace") if isinstance(start, bytes) else start
    return text if len(value) <= SHOWN_MAX else f"{text}..."


def _describe(permission: Permission) -> str:
    action = permission["action"]
    if ":" in action:
        return action + _place(permission.get("namespace", ""), permission.get("name", ""))
    key, end = permission.get("key", ""), permission.get("range_end", "")
    if not end:
        return f"{action} on the key {key!r}"
    if end == "\0":
        return f"{action} on all keys" + (f" from {key!r} on" if key.strip("\0") else "")
    return f"{action} on the keys from {key!r} up to {end!r}"


def _place(namespace: str, name: str) -> str:
    return (f" on {name!r}" if name else "") + (f" in namespace {namespace!r}" if namespace else "")


def _quote_rule(rule: Rule, requester: Requester, request: Any) -> str:
    """Quote a rule, and name the object as the request does."""
    names = (getattr(request, field, "") for field in ("name", "service", "topic"))
    name = next(filter(None, names), "")
    place = _place(_shown(getattr(request, "namespace", "")), _shown(name))
    is_older = rule.needs_before_10 and requester.format < features.SAFE_GROUPS
    needs = (rule.needs_before_10 if is_older else rule.needs).replace("`", "")
    return f"{needs} (requested{place})" if place else needs
