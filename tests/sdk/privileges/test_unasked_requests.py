"""The requests that the SDKs and the agent send without being asked need no extra permission.

`FEATURES` and `OPEN` are the list of those requests. Add each new one there, make the feature's
program cause it, and send it in a way that logs a refusal: with ``call_unasked`` or a ``Sink`` in
Python, and with ``_callUnasked`` in TypeScript. "Background requests" in the manual's page on
permissions has the requests that only refine a feature, and work without their permission.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import NamedTuple

import pytest

from coordinator.state.permissions.core_rules import CORE_RULES
from coordinator_sdk import Client
from tests.sdk.privileges import programs
from tests.sdk.privileges.scene import Scene, scene_with
from tests.support.waiting import PATIENCE_SECONDS

pytestmark = [pytest.mark.slow, pytest.mark.timeout(180)]


class Feature(NamedTuple):
    """A program, the permissions that the manual gives it, and the requests that it causes."""

    program: Callable[[Scene, Client], Awaitable[None]]
    permissions: str
    requests: str


OPEN = "hello ping auth.login auth.reauthenticate stream.credit stream.cancel watch.progress"
"""What connections, standbys and streams send. Members allow these to everybody."""

FEATURES = [
    Feature(programs.connection, "", "cluster.members"),
    Feature(
        programs.shared_sessions,
        "lock:acquire session:open",
        "sessions.open leases.keepalive sessions.get sessions.close",
    ),
    Feature(programs.lock, "lock:acquire session:open", "locks.ticket locks.cancel locks.release"),
    Feature(
        programs.election,
        "election:campaign session:open",
        "elections.ticket elections.cancel elections.resign",
    ),
    Feature(
        programs.semaphore,
        "lock:acquire session:open",
        "semaphores.get semaphores.ticket semaphores.cancel semaphores.release",
    ),
    Feature(programs.group, "lock:acquire session:open", "groups.follow groups.leave"),
    Feature(programs.shares, "lock:acquire session:open", "groups.join locks.acquire"),
    Feature(
        programs.shards,
        "lock:acquire service:register session:open",
        "groups.join locks.acquire services.register services.watch groups.leave locks.release",
    ),
    Feature(
        programs.registration,
        "service:register session:open",
        "services.register services.set_status services.watch sessions.get",
    ),
    Feature(
        programs.web_workers,
        "service:register session:open",
        "sessions.open services.register services.watch sessions.close services.deregister",
    ),
    Feature(
        programs.calls_by_name, "service:read", "services.discover services.watch services.history"
    ),
    Feature(programs.local_copy, "read", "kv.range watch.create"),
    Feature(programs.config_reader, "read", "kv.range watch.create cluster.blame"),
    Feature(programs.config_writer, "readwrite", "kv.range kv.txn"),
    Feature(programs.lease, "write", "leases.keepalive leases.revoke"),
    Feature(programs.subscription, "topic:read", "topics.subscribe topics.list"),
    Feature(
        programs.consumer,
        "topic:subscribe session:open",
        "consumers.set consumers.follow consumers.take consumers.settle consumers.get",
    ),
    Feature(programs.consumer_of_one_pattern, "topic:subscribe session:open", "consumers.set"),
    Feature(
        programs.request_server,
        "topic:subscribe session:open",
        "sessions.open topics.reply topics.drain",
    ),
    Feature(programs.job, "job:run session:open", "jobs.follow jobs.abandon jobs.finish"),
    Feature(
        programs.schedule,
        "schedule:serve session:open",
        "schedules.set schedules.join schedules.begin schedules.finish schedules.cancel",
    ),
    Feature(
        programs.rate_limit, "limit:take session:open", "limits.take limits.settle limits.charge"
    ),
    Feature(programs.task_sender, "topic:publish", "consumers.set"),
    Feature(programs.typescript_connection, "", "cluster.members"),
    Feature(
        programs.typescript_lock,
        "lock:acquire session:open",
        "sessions.open leases.keepalive sessions.close locks.ticket locks.cancel locks.release",
    ),
    Feature(
        programs.typescript_election,
        "election:campaign session:open",
        "elections.ticket elections.cancel elections.resign",
    ),
    Feature(
        programs.typescript_registration,
        "service:register session:open",
        "services.register services.watch leases.keepalive services.deregister",
    ),
    Feature(programs.typescript_subscription, "topic:read", "topics.list"),
    Feature(
        programs.agent,
        "service:register session:open read",  # The program adds `service:read` on all services.
        "sessions.open leases.keepalive services.watch services.discover services.register "
        "services.set_status services.deregister",
    ),
]


@pytest.mark.parametrize("feature", FEATURES, ids=lambda feature: feature.program.__name__)
async def test_a_feature_needs_only_its_own_permissions(
    feature: Feature, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """The member refuses nothing at all, so a request that the list lacks is covered too."""
    async with scene_with(tmp_path, feature.permissions.split()) as scene:
        async with scene.client() as client, asyncio.timeout(PATIENCE_SECONDS):
            await feature.program(scene, client)
        assert scene.refusals == []
        assert [each for each in feature.requests.split() if not scene.count(each)] == []
    warnings = [each.getMessage() for each in caplog.records if each.levelno >= logging.WARNING]
    assert [each for each in warnings if "permission" in each] == []


def test_connections_and_streams_need_no_permission() -> None:
    """Their rules have no check."""
    open_to_all = {
        kind.__struct_config__.tag for kind, rule in CORE_RULES.items() if not rule.allows
    }
    assert set(OPEN.split()) <= open_to_all
