"""The drill of untrusted callers: it notices a load that had no effect, and a short run passes."""

import sys
from pathlib import Path

import pytest

from tests.drill.visitors.broadcast import AUDIENCE, READERS, broadcast
from tests.drill.visitors.scenario import CONNECTIONS, unexercised, visitors
from tests.drill.visitors.site import running_site


def test_a_load_that_proves_nothing_is_detected() -> None:
    """Each request needs an outcome, and a visitor's allowed request must be served once."""
    good = {"visitor json filter": {"served": 1}, "anonymous json filter": {"unauthenticated": 1}}
    bad = {"visitor json filter": {"unauthenticated": 1}, "anonymous json filter": {}}
    assert unexercised(good) == []
    assert unexercised(bad) == list(bad)


@pytest.mark.slow
@pytest.mark.process
@pytest.mark.timeout(180)
@pytest.mark.skipif(sys.platform != "linux", reason="the memory cap needs Linux")
async def test_locks_are_served_beside_untrusted_callers(tmp_path: Path) -> None:
    """Costly requests on every front end cause no failure in the member or in a lock client."""
    report = await visitors(tmp_path, seconds=4, topics=100, audience=CONNECTIONS)
    assert report["violations"] == []
    assert report["locks_lost"] == []
    assert any(report["outcomes"].values())


@pytest.mark.slow
@pytest.mark.process
@pytest.mark.timeout(180)
@pytest.mark.skipif(sys.platform != "linux", reason="the memory cap needs Linux")
@pytest.mark.parametrize("front_end", READERS)
async def test_a_large_message_over_tls_takes_bounded_memory(
    tmp_path: Path, front_end: str
) -> None:
    """Every visitor receives the message, and resident memory stays within the stated limits."""
    async with running_site(tmp_path, AUDIENCE) as site:
        report = await broadcast(site, [front_end])
    assert report["passed"], report
