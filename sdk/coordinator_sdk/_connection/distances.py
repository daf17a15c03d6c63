"""Find the endpoints that are in another zone, from the round trips of bare TCP handshakes.

The member's kernel answers such a handshake and the client's kernel times it, so the result does
not depend on how busy either program is. Only Linux reports it; elsewhere, no endpoint is far.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import sys
from collections import Counter
from typing import TYPE_CHECKING, Final

from ..reaching import connect

if TYPE_CHECKING:
    from .endpoints import Endpoint

FAR_FACTOR, FAR_SECONDS = 1.5, 0.0005
"""An endpoint is far if its round trip exceeds this multiple of the shortest by this much."""
SAMPLES, PAUSE_SECONDS = 5, 0.05
"""One measurement is the shortest of several round trips, which a burst of traffic cannot span."""
MEASUREMENTS_MAX: Final = 3
"""How often a far endpoint is measured, in case its link was only congested."""
MEASUREMENT_SECONDS_MAX: Final = 2.0
_RTT_MICROSECONDS: Final = slice(68, 72)
"""The place of ``tcpi_rtt`` in Linux's ``struct tcp_info``."""


class Distances:
    """The shortest round trip to each endpoint. It never grows, so a ranking cannot oscillate."""

    def __init__(self) -> None:
        self._seconds: dict[Endpoint, float] = {}
        self._measurements: Counter[Endpoint] = Counter()

    def is_far(self, endpoint: Endpoint) -> bool:
        """Whether an endpoint is known to be clearly farther away than the nearest one."""
        nearest = min(self._seconds.values(), default=0.0)
        return self._seconds.get(endpoint, 0.0) > FAR_FACTOR * nearest + FAR_SECONDS

    async def measure(self, endpoints: list[Endpoint]) -> None:
        """Measure the endpoints whose distance is in doubt, unless all are on one host."""
        self._seconds = {one: at for one, at in self._seconds.items() if one in endpoints}
        self._measurements = Counter({one: self._measurements[one] for one in endpoints})
        if len({one.host for one in endpoints}) > 1:
            await asyncio.gather(*map(self._measure, filter(self._is_in_doubt, endpoints)))

    def _is_in_doubt(self, endpoint: Endpoint) -> bool:
        may_be_nearer = endpoint not in self._seconds or self.is_far(endpoint)
        return may_be_nearer and self._measurements[endpoint] < MEASUREMENTS_MAX

    async def _measure(self, endpoint: Endpoint) -> None:
        samples: list[float] = []
        with contextlib.suppress(OSError, ValueError):
            async with asyncio.timeout(MEASUREMENT_SECONDS_MAX):
                for _ in range(SAMPLES):
                    samples.append(await round_trip(endpoint))
                    await asyncio.sleep(PAUSE_SECONDS)
        if samples:  # A long link, slow DNS or a busy event loop may leave time for only some.
            self._measurements[endpoint] += 1
        if timed := [sample for sample in samples if sample]:
            self._seconds[endpoint] = min(*timed, self._seconds.get(endpoint, float("inf")))


async def round_trip(endpoint: Endpoint) -> float:
    """Return the seconds of one TCP handshake; nothing is sent, so the member logs nothing.

    The result is 0 if the kernel has not timed it, as when it had to repeat the handshake.
    """
    if sys.platform != "linux":
        return 0.0
    with await connect(endpoint.host, endpoint.port) as connection:
        info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _RTT_MICROSECONDS.stop)
    return int.from_bytes(info[_RTT_MICROSECONDS], sys.byteorder) / 1e6
