"""Names with several addresses, and addresses that swallow packets."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Iterator
from types import ModuleType

import pytest

from coordinator_sdk.reaching import Address


def resolved(monkeypatch: pytest.MonkeyPatch, module: ModuleType, *places: tuple[str, int]) -> None:
    """Make every name resolve to these addresses within one module."""

    async def addresses_of(host: str, port: int) -> list[Address]:
        return [(socket.AF_INET, place) for place in places]

    monkeypatch.setattr(module, "addresses_of", addresses_of)


@contextlib.contextmanager
def silent() -> Iterator[tuple[str, int]]:
    """Provide an address that never answers: nobody accepts there, and its queue is full."""
    with contextlib.ExitStack() as stack:
        one = stack.enter_context(socket.socket())
        one.bind(("127.0.0.1", 0))
        one.listen(0)
        for _ in range(8):
            more = stack.enter_context(socket.socket())
            more.setblocking(False)
            more.connect_ex(one.getsockname())
        yield one.getsockname()
