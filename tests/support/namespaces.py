"""Commands that give a namespace records of every domain."""

from __future__ import annotations

from typing import Any

from coordinator_sdk.protocol.consumers import ConsumerGroupSet, MessageTake
from coordinator_sdk.protocol.discovery import DiscoveryNew, DiscoveryRegister
from coordinator_sdk.protocol.elections import ElectionCampaign
from coordinator_sdk.protocol.groups import GroupJoin
from coordinator_sdk.protocol.jobs import JobStart
from coordinator_sdk.protocol.kv import Put
from coordinator_sdk.protocol.latches import LatchArrive
from coordinator_sdk.protocol.limits import LimitTake
from coordinator_sdk.protocol.locks import LockAcquire
from coordinator_sdk.protocol.namespaces import CONFIG_ROOT, folder_name
from coordinator_sdk.protocol.schedules import ScheduleJoin, ScheduleRun, ScheduleSet
from coordinator_sdk.protocol.semaphores import SemaphoreAcquire
from coordinator_sdk.protocol.services import Probe, ServiceRegister, ServiceSetStatus
from coordinator_sdk.protocol.topics import Retention, TopicCreate, TopicDelete, TopicPublish

HOUR_MS = 3_600_000
TOKEN = "0" * 32


def filling(
    namespace: str, session: int, probe: Probe | None = None, every: str = "365d"
) -> list[Any]:
    """Return commands that leave holders, waiters, timers and index entries; all are named x.

    `ScheduleRun` is refused if the schedule falls due meanwhile, so its interval is long.
    """
    named, folder = (namespace, "x"), folder_name(namespace)
    commands: list[Any] = [ScheduleSet(*named, every)]
    for owner in ("first", "second"):
        claim = (*named, session, owner)
        waits: dict[str, Any] = {"ticket": owner, "timeout_ms": HOUR_MS}
        commands += [
            LockAcquire(*claim, also=["y"], **waits),
            LockAcquire(namespace, "shared", session, owner, shared=True, **waits),
            SemaphoreAcquire(*claim, 1, **waits),
            ElectionCampaign(*claim, **waits),
            LimitTake(*claim, 1, HOUR_MS, 1, **waits),
            GroupJoin(*claim, 1, ticket=owner),
            ScheduleJoin(*claim, ticket=owner),
            LatchArrive(*named, owner, 3, expire_after_ms=HOUR_MS),
        ]
    return [
        *commands,
        ScheduleRun(*named),
        JobStart(*named, session, "first"),
        DiscoveryNew(namespace, 3, TOKEN),
        DiscoveryRegister(namespace, TOKEN, 1, "m1", ["http://127.0.0.1:1"]),
        ServiceRegister(*named, session, "i", "127.0.0.1", 1, probe=probe),
        ServiceSetStatus(*named, "i", "maintenance", "repair"),
        TopicCreate(*named, Retention(max_age_ms=HOUR_MS)),
        ConsumerGroupSet(*named, "x", ack_within_ms=HOUR_MS, hold=True),
        *(TopicPublish(*named, b"now", id=f"{number}") for number in range(3)),
        TopicPublish(*named, b"later", delay_ms=HOUR_MS),
        MessageTake(*named, session, 1, ["x"], 1),
        TopicPublish(namespace, "gone", b"x"),
        TopicDelete(namespace, "gone"),
        *(Put(f"{folder}{number}".encode(), b"x") for number in range(3)),
        Put(f"{folder}leased".encode(), b"x", lease=session),
        Put(f"{CONFIG_ROOT}{folder}x".encode(), b"{}"),
    ]
