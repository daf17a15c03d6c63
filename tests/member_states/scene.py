"""A cluster with one affected member, and an application that holds a lock on the others."""

from __future__ import annotations

import subprocess
from contextlib import ExitStack
from pathlib import Path

import httpx
from anyio.from_thread import start_blocking_portal

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import ClusterProcess, CoordinatorProcess
from tests.support.ctl import Ctl
from tests.support.processes import OPTIONS, START_SECONDS
from tests.support.proxy import Network
from tests.support.waiting import block_until

OUTAGE_SECONDS = 30.0
"""A write that takes longer counts as an outage, even on a busy machine."""


class Scene:
    """Three members, of which a state's function starts all and then affects one.

    Attributes:
        stack: Ends everything that the scene has started.
        affected: The member in the state, which is first among the endpoints.
        ids: The members' IDs in the original cluster.
        is_changed: Whether a tool has changed the membership, so that the next needs a new scene.
    """

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        folder.mkdir()
        self.folder, self.stack = folder, stack
        self.network = Network()
        options = (*OPTIONS, "--election-timeout=2s", "--max-learners=2")
        self.cluster = ClusterProcess(folder, options=options, advertise=self._advertise)
        self.affected = self.cluster.members[0]
        self.ids: dict[CoordinatorProcess, int] = {}
        self.is_changed = False
        self.portal = stack.enter_context(start_blocking_portal())
        links = self.network.between(self.cluster)
        stack.enter_context(self.portal.wrap_async_context_manager(links))

    def _advertise(self, url: str) -> str:
        """Put a proxy in front of the initial members only."""
        return url if hasattr(self, "cluster") else self.network.advertise(url)

    def start(self) -> None:
        """Start the members and the application; the affected member is a follower."""
        self.stack.callback(self.cluster.kill)
        self.cluster.start(START_SECONDS)
        for member in self.cluster.members:
            self.ids[member] = int(member.status(START_SECONDS)["member"], 16)
        urls = [member.url for member in self.healthy]
        client = Client(*urls, connect_timeout=START_SECONDS, timeout=OUTAGE_SECONDS)
        self.client = self.stack.enter_context(client)
        client.cluster.move_leader(self.ids[self.healthy[0]])
        self._lock = client.locks.lock("job", ttl=OUTAGE_SECONDS)
        self._lock.acquire()
        self.write()

    @property
    def healthy(self) -> list[CoordinatorProcess]:
        """The other members."""
        return [member for member in self.cluster.members if member is not self.affected]

    @property
    def ctl(self) -> Ctl:
        """coordctl with all members as its endpoints."""
        return Ctl(",".join(member.url for member in (self.affected, *self.healthy)))

    def coordctl(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run coordctl until it exits."""
        return self.ctl.run(*arguments)

    def write(self) -> int:
        """Write under the lock and return the revision; fails after a loss or in an outage."""
        self.client.kv.put("guarded", "value", guard=self._lock)
        return self.client.revision

    def members(self) -> set[int]:
        """Return the current members of the application's cluster."""
        self.write()  # The client's member has then applied all earlier changes.
        return {each.member for each in self.client.cluster.members()}

    def leader(self) -> int:
        """Return the current leader of the application's cluster."""
        self.write()
        return self.client.cluster.status().leader

    def wait_for_metric(self, sample: str) -> None:
        """Wait until the affected member reports a sample."""

        def is_reported() -> bool:
            try:
                return sample in http.get(f"{self.affected.url}/metrics").text
            except httpx.TransportError:
                return False

        with httpx.Client(trust_env=False, verify=False) as http:
            block_until(sample, is_reported)
