"""A member that records its refusals, and a user with chosen permissions."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest import mock

from msgspec import Struct

from coordinator.all_domains import apis
from coordinator.api.connection import Connection
from coordinator_sdk import Client, CoordinatorError, Password, PermissionDenied
from coordinator_sdk.protocol.cluster import MemberAdd
from tests.api.people import ROOT, ask
from tests.support.users import PASSWORD, Guarded, guarded
from tests.support.waiting import until

USER = "application"
NAMESPACE = "default"
NAME = "orders"
"""The user's permissions cover only the objects and keys with this name, and those below it."""
_KEY_RANGES = (
    (f"{NAME}/", f"{NAME}0"),
    (f"config/{NAMESPACE}/{NAME}", f"config/{NAMESPACE}/{NAME}$"),
)
_POLL_SECONDS = 0.01


@dataclass
class Scene:
    """A member with authentication on, and with the user `USER`.

    Attributes:
        server: The member.
        folder: A folder for the test's files.
        refusals: The messages of the member's `PermissionDenied` errors, as the SDKs get them.
    """

    server: Guarded
    folder: Path
    refusals: list[str]

    @property
    def url(self) -> str:
        """The member's URL."""
        return self.server.member.url

    @property
    def environment(self) -> dict[str, str]:
        """The variables with which a program connects as the user."""
        credential = {"COORDINATOR_USER": USER, "COORDINATOR_PASSWORD": PASSWORD}
        return {"COORDINATOR_ENDPOINTS": self.url, **credential}

    def client(self, user: str = USER) -> Client:
        """Return a new client."""
        return Client(self.url, auth=Password(user, PASSWORD), connect_timeout=60)

    async def as_root(self, request: Struct) -> Any:
        """Perform an operation as root."""
        return await ask(self.server.member, ROOT, request)

    def count(self, operation: str) -> int:
        """Return how many requests for an operation the member has received."""
        return self.server.member.serving.dispatcher.served[operation]

    async def received(self, *operations: str, times: int = 1) -> None:
        """Wait until the member has received requests for operations; fail if it refuses any."""

        def has_all() -> bool:
            assert self.refusals == []
            return all(self.count(each) >= times for each in operations)

        await until(has_all, interval=_POLL_SECONDS)

    def cut_connections(self) -> None:
        """Break the connections of all clients, so that they reopen their streams."""
        for connection in list(self.server.member.serving.websockets):
            connection.cut_off()

    def send_headers(self) -> None:
        """Tell idle clients the member's state now, instead of at their next ping."""
        for connection in list(self.server.member.serving.websockets):
            connection.output.announce()

    async def add_member(self) -> None:
        """Change the membership, by adding a learner that never starts."""
        await self.as_root(MemberAdd(["http://127.0.0.1:1"]))


def grants_of(permission: str) -> list[dict[str, Any]]:
    """Return the grants of an action, or of a kind of access to keys, limited to `NAME`."""
    if ":" not in permission:
        return [
            {"key": {"access": permission, "key": key, "range_end": end}}
            for key, end in _KEY_RANGES
        ]
    if permission == "session:open":
        return [{"domain": {"action": permission}}]
    names = [NAME, f"{NAME}.*" if permission.startswith("topic:") else f"{NAME}/*"]
    return [
        {"domain": {"action": permission, "namespace": NAMESPACE, "name": name}} for name in names
    ]


@contextlib.asynccontextmanager
async def scene_with(folder: Path, permissions: Sequence[str]) -> AsyncIterator[Scene]:
    """Run a member whose user has only these permissions."""
    refusals: list[str] = []
    fail = Connection.fail

    def record(connection: Connection, id: int, error: CoordinatorError) -> None:
        if isinstance(error, PermissionDenied):
            refusals.append(error.message.removeprefix("etcdserver: "))
        fail(connection, id, error)

    with mock.patch.object(Connection, "fail", record):
        async with guarded(folder / "member", domains=apis()) as server:
            await server.add_user(USER, *(one for each in permissions for one in grants_of(each)))
            yield Scene(server, folder, refusals)
