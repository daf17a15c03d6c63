"""The keyword arguments that the declarations of `coordinated` pass on to the client."""

from __future__ import annotations

from typing import TYPE_CHECKING, Generic, Literal, TypedDict, TypeVar

if TYPE_CHECKING:
    import os
    from collections.abc import Callable, Mapping, Sequence
    from datetime import datetime, timedelta
    from zoneinfo import ZoneInfo

    import httpx

    from .._base.arguments import Duration

T = TypeVar("T")


class ScheduleOptions(TypedDict, total=False):
    """The options of `Schedules.every`."""

    zone: str | ZoneInfo
    overlap: str
    late: Duration
    tries: int
    keep: int
    ttl: Duration
    time_limit: Duration | None


class HandlerOptions(TypedDict, total=False):
    """The options of `Topics.handler`."""

    workers: int
    ack_within: Duration | None
    tries: int | None
    start: Literal["earliest", "latest"]
    ordered_by: str | None
    ttl: Duration
    since: datetime | timedelta | None
    headers: Mapping[str, str] | None
    hold: bool | None
    backoff: Duration | None
    backoff_max: Duration | None
    time_limit: Duration | None
    prefetch: int
    prefetch_bytes: int


class ConfigOptions(TypedDict, Generic[T], total=False):
    """The options of `Configuration.follow`."""

    disk: str | os.PathLike[str] | None
    defaults: bool
    instance: str
    on_change: Callable[[T], object] | None


class TransportOptions(TypedDict, total=False):
    """The options of `Services.transport`."""

    zone: str
    disk: str | os.PathLike[str] | None
    inner: httpx.AsyncBaseTransport | None
    tags: Sequence[str]
    version: str
    trust_env: bool
    keep_expired: Duration
