"""Creates a shared log on given etcd members."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator

from coordinator.config import Config
from coordinator.engines.etcd.log import EtcdLog


@contextlib.asynccontextmanager
async def log_on(*urls: str, timeout_s: float = 20.0, **settings: str) -> AsyncIterator[EtcdLog]:
    """Give a log on an etcd of these members, not opened yet."""
    log = EtcdLog(Config(etcd_endpoints=urls, etcd_prefix="/log/", **settings), timeout_s)  # type: ignore[arg-type]
    try:
        yield log
    finally:
        await log.close()
