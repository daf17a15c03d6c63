"""Durations in settings, coordctl, the ``grpc-timeout`` header and the SDK. An input is a text."""

import argparse
import contextlib
import math
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path

from coordinator.cli.domains.messages import since
from coordinator.cli.errors import UsageError
from coordinator.cli.past import moment_of
from coordinator.cli.values import seconds
from coordinator.compat.etcd_v3.http2.headers import TIMEOUT_SECONDS_MAX, parse_timeout
from coordinator.config.values import duration_ms, with_unit
from coordinator_sdk._base import arguments as _arguments
from coordinator_sdk.errors import InvalidRequest
from tests.fuzz import Parse

NOW = 1_900_000_000.0
SEEDS = [
    *(b"100", b"100ms", b"1.5s", b"1h30m", b"7d", b".5us", "3µs".encode(), b"20ns", b"5S", b"1e3"),
    *(b"99999999H", b"999999999.999999d", b"2020-01-31T12:00", b"2020-01-31 12:00:01+02:00"),
]
FAULTS = {
    "more days than a timedelta holds": b"999999999999d",
    "a number that is infinite as a float": b"9" * 400,
    "the first day of the calendar, in local time": b"0001-01-01T00:00",
}


def _setting(text: str) -> bool:
    try:
        milliseconds = duration_ms(text)
    except ValueError:
        return False
    assert milliseconds >= 0
    with_unit(milliseconds, duration_ms)
    return True


def _coordctl(text: str) -> bool:
    results: list[object] = []
    with contextlib.suppress(argparse.ArgumentTypeError):
        results.append(duration := seconds(text))
        assert 0 <= duration * 1000 < math.inf  # Commands round it to milliseconds.
    with contextlib.suppress(argparse.ArgumentTypeError):
        results.append(start := since(text))
        with contextlib.suppress(InvalidRequest):
            _arguments.since_ms(start)
    with contextlib.suppress(UsageError):
        results.append(moment := moment_of(text, NOW))
        assert math.isfinite(moment)
    return bool(results)


def _header(data: bytes) -> bool:
    timeout = parse_timeout(data)
    assert timeout is None or 0 <= timeout <= TIMEOUT_SECONDS_MAX
    return timeout is not None


def _sdk(text: str) -> bool:
    """The SDK takes durations as numbers and as `timedelta`."""
    try:
        number = float(text)
    except ValueError:
        return False
    if abs(number) < timedelta.max.days * 86_400:
        with contextlib.suppress(InvalidRequest):
            assert _arguments.since_ms(timedelta(seconds=number)) >= 0
    try:
        assert (_arguments.to_milliseconds(number, "ttl") > 0) == (number > 0)
    except InvalidRequest:
        return False
    return True


def parse(data: bytes) -> bool:
    """Each parser returns a finite duration, or raises its own error."""
    text = data.decode(errors="surrogateescape")  # As Python decodes a command line.
    return any([_setting(text), _coordctl(text), _header(data), _sdk(text)])


@contextlib.contextmanager
def target(folder: Path) -> Iterator[Parse]:
    yield parse
