"""Every recovery of a Raft cluster, and every likely slip, against one running application."""

from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.recovery import scenes, slips
from tests.recovery.application import Application
from tests.recovery.checker import violations
from tests.recovery.procedures import Operator
from tests.support.processes import running


class Limit(NamedTuple):
    """An item under "Not promised", named by a link in it, and the rules that it suspends."""

    link: str
    rules: set[str]


UNNOTICED_LOSS = {"exclusion", "tokens", "subscribers", "writes"}
EMPTIED = Limit("building/locks.md#when-tokens-start-again", UNNOTICED_LOSS)


class Row(NamedTuple):
    """One recovery.

    Attributes:
        size: The number of members.
        slip: The damage, for a scene that takes one.
        remedy: What the product must make the operator do; None if it must simply serve.
    """

    size: int
    scene: Callable
    slip: Callable | None = None
    remedy: str | None = None
    limit: Limit | None = None
    ttl: float = 4


TABLE = [
    Row(3, scenes.replace_leader),
    Row(1, scenes.restore),
    Row(3, scenes.restore),
    Row(1, scenes.restore_twice),
    Row(3, scenes.restore_twice),
    Row(1, scenes.restore_to_revision),
    Row(3, scenes.restore_to_revision),
    Row(1, scenes.salvage),
    Row(3, scenes.salvage),
    Row(3, scenes.recover_lost_majority),
    # A single server.
    Row(1, scenes.on_all, slips.nothing),
    Row(1, scenes.on_all, slips.truncate_between_records, "salvage"),
    Row(1, scenes.on_all, slips.truncate_in_header, "salvage"),
    Row(1, scenes.on_all, slips.empty_segment, "salvage"),
    Row(1, scenes.on_all, slips.delete_segment, "salvage"),
    Row(1, scenes.on_all, slips.delete_state, "restore"),
    Row(1, scenes.wipe_all, limit=EMPTIED),
    Row(1, scenes.put_back_old_log, remedy="salvage"),
    # One of three members. A log that still has its beginning can rebuild the state database.
    Row(3, scenes.on_leader, slips.nothing),
    Row(3, scenes.on_leader, slips.truncate_in_header, "replace"),
    Row(3, scenes.on_leader, slips.delete_segment, "replace"),
    Row(3, scenes.on_leader, slips.delete_state),
    Row(3, scenes.on_leader, slips.delete_state_wal),
    Row(3, scenes.on_leader, slips.wipe, "replace"),
    Row(3, scenes.on_leader, slips.wipe_with_existing, "replace"),
    Row(3, scenes.on_leader, slips.wipe_with_auto, "replace"),
    Row(3, scenes.on_joiner, slips.delete_state, "replace"),
    Row(3, scenes.beside_laggard, slips.nothing),
    Row(3, scenes.beside_laggard, slips.truncate_between_records, "replace"),
    Row(3, scenes.beside_laggard, slips.delete_segment, "replace"),
    Row(3, scenes.beside_laggard, slips.delete_state),
    Row(3, scenes.beside_laggard, slips.wipe, "replace"),
    # All three members.
    Row(3, scenes.on_all, slips.nothing),
    Row(3, scenes.on_all, slips.truncate_in_header, "salvage"),
    Row(3, scenes.on_all, slips.delete_segment, "salvage"),
    Row(3, scenes.on_all, slips.delete_state),
    Row(3, scenes.wipe_all, limit=EMPTIED),
    # Slips in the procedures.
    Row(3, scenes.restore_one_alone, remedy="replace"),
    Row(3, scenes.restore_one_with_cluster_flags, remedy="replace"),
    Row(3, scenes.recover_while_holders_work, ttl=30),
]


def case(row):
    name = "-".join(part.__name__ for part in (row.scene, row.slip) if part)
    return pytest.param(row, id=f"{name}-{row.size}")


@pytest.mark.slow
@pytest.mark.timeout(400)
@pytest.mark.parametrize("row", [case(row) for row in TABLE])
async def test_the_application_keeps_its_guarantees(row, tmp_path):
    """The checker is satisfied within the documented limits, and each refusal's remedy works."""
    remedies = [row.remedy] if row.remedy else []

    def slip(member):
        if row.slip is slips.delete_state and not row.remedy and not slips.has_whole_log(member):
            remedies.append("replace")
        row.slip(member)

    scene = partial(row.scene, slip=slip) if row.slip else row.scene
    excused = row.limit.rules if row.limit else set()
    async with running(tmp_path, row.size) as cluster:
        async with Application(cluster.urls, row.ttl) as application:
            operator = Operator(cluster, application)
            await scene(operator)
            found = await violations(application, operator.may_lose, excused=excused)
            assert {rule: found[rule] for rule in found.keys() - excused} == {}
            assert operator.remedies == remedies
            assert all(member.is_running for member in cluster.members)


def test_every_limit_is_in_the_manual():
    guarantees = (Path(__file__).parents[2] / "docs/guarantees.md").read_text()
    not_promised = guarantees.split("\n## Not promised\n")[1].split("\n## ")[0]
    for link in {row.limit.link for row in TABLE if row.limit}:
        assert f"({link})" in not_promised
