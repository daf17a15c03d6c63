"""All long-running programs go through the same outage, with their default timeouts."""

import shutil
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.docs.outage.scenarios import SCENARIOS
from tests.docs.outage.site import Site
from tests.support.waiting import block_until

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.nightly, pytest.mark.timeout(1200)]

OUTAGE_SECONDS = 120
FROZEN_SECONDS = 3
"""Members freeze before they die, so that requests are in flight when the outage begins."""
TTL_SECONDS_MAX = 15
"""For this long after the restart, a member may still list sessions that nobody renews."""


def check_all(sites: dict[Site, Iterator[None]]) -> None:
    """Check that every program runs and does new work; report all sites where one does not."""
    failures = []
    for site, scenario in sites.items():
        try:
            next(scenario)
            assert [
                one.process.args for one in site.programs if one.process.poll() is not None
            ] == []
        except Exception as error:
            error.add_note(site.output())
            failures.append(error)
    if failures:
        raise ExceptionGroup("some programs do not work", failures)


@pytest.mark.skipif(
    not all(map(shutil.which, ("curl", "jq"))), reason="curl or jq is not installed"
)
def test_long_running_programs_work_again_after_an_outage(tmp_path: Path) -> None:
    """No program exits, and each resumes its work without a restart."""
    with ExitStack() as stack:
        sites = {}
        for scenario in SCENARIOS:
            site = Site(tmp_path / scenario.__name__, stack)
            sites[site] = scenario(site)
        check_all(sites)

        for site in sites:
            site.server.pause()
        time.sleep(FROZEN_SECONDS)
        for site in sites:
            site.server.kill()
        time.sleep(OUTAGE_SECONDS)
        for site in sites:
            for program in site.programs:
                program.skip_output()
            site.server.start()

        # This lease outlasts the abandoned sessions, since its member started last.
        client = site.client
        client.kv.put("marker", lease=client.leases.grant(TTL_SECONDS_MAX, keepalive=False))
        block_until("the expiry of abandoned sessions", lambda: client.kv.get("marker") is None)
        check_all(sites)
