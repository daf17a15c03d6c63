"""Known faults of etcd releases that affect a shared log, according to etcd's change logs."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

OLDEST: Final = (3, 4)
"""The oldest release line with all required features."""
NEVER: Final = 1 << 30  # In `fixed_in`: no patch release of that line has the fix.


class ReleaseFault(NamedTuple):
    """A fault that some releases have.

    Attributes:
        effect: What may happen.
        fixed_in: The first fixed patch release, by release line; other lines were never affected.
        loses_writes: Whether a cluster of several members may lose acknowledged writes.
        needs_users: Whether it only affects an etcd with authentication.
    """

    effect: str
    fixed_in: dict[str, int]
    loses_writes: bool = False
    needs_users: bool = False


FAULTS: Final = (
    ReleaseFault(
        "its members may hold different data after one was killed under load",
        {"3.5": 3},
        loses_writes=True,
    ),
    ReleaseFault(
        "with a single member, confirmed writes may be lost when it is killed",
        {"3.4": 21, "3.5": 5},
    ),
    ReleaseFault(
        "its members may hold different data after one was killed while it was defragmented",
        {"3.5": 6},
    ),
    ReleaseFault(
        "a member may be damaged when it is defragmented while it gets a snapshot",
        {"3.4": 38, "3.5": 23, "3.6": 5},
    ),
    ReleaseFault(
        "a member that was paused may serve stale reads",
        {"3.4": 42, "3.5": 28, "3.6": 9},
    ),
    ReleaseFault(
        "a user who may read one key can watch all keys after it",
        {"3.4": NEVER, "3.5": 33, "3.6": 14, "3.7": 1},
        needs_users=True,
    ),
)


class ReleaseVerdict(NamedTuple):
    """The known problems of a release.

    Attributes:
        refusals: Reasons not to use it.
        warnings: What its operators should know.
    """

    refusals: list[str]
    warnings: list[str]


def check_release(release: str, *, has_users: bool) -> ReleaseVerdict:
    """Return the known problems of a release.

    Args:
        release: Such as ``3.5.1``; a version in another form has no known problems.
        has_users: Whether the client logs in.
    """
    verdict = ReleaseVerdict([], [])
    numbers = re.match(r"(\d+)\.(\d+)\.(\d+)", release)
    if numbers is None:
        return verdict
    major, minor, patch = map(int, numbers.groups())
    if (major, minor) < OLDEST:
        verdict.refusals.append(f"etcd {release} is too old: 3.4 or newer is needed")
    for fault in FAULTS:
        fixed_in = fault.fixed_in.get(f"{major}.{minor}", 0)
        if patch < fixed_in and (has_users or not fault.needs_users):
            cure = "a newer minor release" if fixed_in == NEVER else f"{major}.{minor}.{fixed_in}"
            texts = verdict.refusals if fault.loses_writes else verdict.warnings
            texts.append(f"etcd {release}: {fault.effect}; fixed in {cure}")
    return verdict
