"""Quotas: limits on what a namespace or a key prefix may store, and its usage."""

from __future__ import annotations

from msgspec import Struct

from .requests import ChangeRequest, RepeatableRequest
from .tickets import ChangeResult


class QuotaPut(ChangeRequest["QuotaResult"], tag="quotas.set"):
    """Set the quota of a namespace or of a key prefix; omitted limits are unchanged.

    Attributes:
        namespace: The namespace. Together with ``prefix``, the namespace in which the keys count.
        prefix: The key prefix; empty for the quota of the namespace itself.
        max_bytes: The limit in bytes; 0 for none.
        max_objects: The limit on the number of objects; 0 for none.
    """

    namespace: str = ""
    prefix: str = ""
    max_bytes: int | None = None
    max_objects: int | None = None


class QuotaRemove(ChangeRequest["QuotaResult"], tag="quotas.remove"):
    """Remove the quota of either a namespace or a key prefix; nothing stored is deleted."""

    namespace: str = ""
    prefix: str = ""


class UsageList(RepeatableRequest["UsageListResult"], tag="quotas.usage"):
    """List the usage and quotas of namespaces and key prefixes.

    Attributes:
        namespace: Only this namespace and its prefixes; empty for all.
        limit: The maximum number of namespaces per response; 0 for as many as fit.
        page: The ``next`` of the previous answer.
    """

    namespace: str = ""
    limit: int = 0
    page: str = ""


class KindUsage(Struct, array_like=True):
    """The usage of one kind of object, such as ``messages``."""

    kind: str
    bytes: int = 0
    objects: int = 0
    overhead_bytes: int = 0


class Usage(Struct, array_like=True):
    """What a namespace or a key prefix stores, and its quota.

    Attributes:
        namespace: The namespace; for a prefix, the one that it belongs to, if any.
        prefix: The key prefix; empty for a namespace.
        bytes: The size that counts against ``max_bytes``.
        objects: The number that counts against ``max_objects``.
        overhead_bytes: The size of internal records for the objects, such as deliveries.
        max_bytes: The limit in bytes; 0 for none.
        max_objects: The limit on the number of objects; 0 for none.
        has_quota: Whether a quota is set, even one without limits.
        kinds: The usage by kind, the largest first.
    """

    namespace: str
    prefix: str = ""
    bytes: int = 0
    objects: int = 0
    overhead_bytes: int = 0
    max_bytes: int = 0
    max_objects: int = 0
    has_quota: bool = False
    kinds: list[KindUsage] = []


class QuotaResult(ChangeResult):
    """Answer to `QuotaPut` and `QuotaRemove`."""


class UsageListResult(Struct, array_like=True):
    """Answer to `UsageList`, sorted by name; the first page has all prefixes."""

    namespaces: list[Usage]
    prefixes: list[Usage] = []
    next: str = ""
