"""Decide which failed tests a CI run may forgive if they pass in a rerun.

A race that breaks a guarantee usually passes alone on an idle machine. A safety test may therefore
be rerun only if its environment has failed.
"""

from __future__ import annotations

import errno
import re
from typing import TYPE_CHECKING, Final

from coordinator_sdk.errors import ConnectFailed

if TYPE_CHECKING:
    from collections.abc import Container

RERUNNABLE: Final = (
    "tests/api/admission/",
    "tests/api/http/",
    "tests/bench/",
    "tests/cli/test_coordctl",
    "tests/compat/",
    "tests/dashboard/",
    "tests/deploy/",
    "tests/docs/",
    "tests/examples/",
    "tests/leaks/",
    "tests/net/",
    "tests/platforms/",
    "tests/sdk/contrib/",
    "tests/sdk/instances/",
    "tests/sdk/lowest_versions/",
    "tests/sdk/testing/",
    "tests/server/",
    "tests/shape/",
)
"""The prefixes of the tests of front ends, integrations and tools. All others test safety."""
SAFETY_MARKERS: Final = ("guarantee", "threat")
_FAILED_START: Final = re.compile(
    r"port \d+ is in use by another program"
    r"|the coordinator at \S+ is not ready(?!(?s:.*)serving http)"
    r"|the coordinator exited with status \d+:(.*\n)+.*already in use.*\s*\Z"
)
"""What `CoordinatorProcess` says about a port collision, and about a server that starts slowly.

If the server's log shows that it has served before, it has failed to recover instead."""


def is_safety_test(node_id: str, markers: Container[str]) -> bool:
    """Return whether the failure of a test may mean that a guarantee was violated."""
    is_marked = any(marker in markers for marker in SAFETY_MARKERS)
    return is_marked or (node_id.startswith("tests/") and not node_id.startswith(RERUNNABLE))


def is_environment_failure(error: BaseException) -> bool:
    """Return whether an error is a port collision or a slow start, and hides no other failure."""
    if error.__context__ is not None and not is_environment_failure(error.__context__):
        return False
    if isinstance(error, BaseExceptionGroup):
        return all(map(is_environment_failure, error.exceptions))
    if isinstance(error, ConnectFailed):
        return _FAILED_START.match(error.message) is not None
    return isinstance(error, OSError) and error.errno == errno.EADDRINUSE
