"""The servers behind the fixtures: in this process if possible, otherwise separate programs."""

from __future__ import annotations

import contextlib
import os
from typing import TYPE_CHECKING, Any, NoReturn

from ..credentials import Password
from . import ClusterProcess, CoordinatorProcess, _is_server_importable
from ._embedded import embedded, embedded_cluster, option_list, temporary_directory
from ._fault_blocks import fault_block
from ._own_clients import cut_off

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

APPLICATION_USER = "application"
"""The name and password of the user with the test's role. The password of ``root`` is ``root``."""
_SETTINGS = ("COORDINATOR_", "ETCD_")
_EMBEDDED_ONLY = ("clock", "expire_sessions", "full_disk", "is_paused", "session")


def _explain(feature: str) -> str:
    return (
        f"{feature} requires a server inside the test process, but the server package is not "
        "importable, so the fixture started the `coordinator` program: install the server in the "
        "tests' Python environment"
    )


class _Faults:
    """Provides the faults that work from outside a server, and explains the others."""

    @fault_block
    def partition(self, *clients: Any) -> Iterator[None]:
        """Drop the traffic of clients in this process for the duration of a ``with`` block."""
        if any(isinstance(client, CoordinatorProcess) for client in clients):
            raise NotImplementedError(_explain("partitioning a member"))
        with contextlib.ExitStack() as stack:
            for client in clients:
                stack.enter_context(cut_off(client))
            yield

    def __getattr__(self, name: str) -> NoReturn:
        if name in _EMBEDDED_ONLY:
            raise AttributeError(_explain(f"`{name}`"))
        raise AttributeError(f"the test server has no attribute {name!r}")


class _Server(_Faults, CoordinatorProcess):
    def _inherited_environment(self) -> dict[str, str]:
        # The developer's settings could point the test server at a real database or cluster.
        return {name: text for name, text in os.environ.items() if not name.startswith(_SETTINGS)}


class _Cluster(_Faults, ClusterProcess):
    _member_type = _Server


@contextlib.contextmanager
def fixture_server(options: Sequence[str], role: str, *, is_cluster: bool = False) -> Iterator[Any]:
    """Run a server or cluster for one test; with a role, it requires a login."""
    with _empty_server(options, is_cluster=is_cluster) as server:
        if role:
            _enable_authentication(server, role)
        yield server


def _enable_authentication(server: Any, role: str) -> None:
    """Add the namespace as in production, and a user with one of its roles."""
    from ..sync import Client

    with Client(server.url, auth=Password("root", "root")) as root:
        root.auth.init("root")
        root.namespaces.add(root.namespace)
        root.auth.add_user(APPLICATION_USER, APPLICATION_USER)
        root.auth.grant_role(APPLICATION_USER, role)
        for member in getattr(server, "members", [server]):
            if isinstance(member, _Server):  # `status` and `leader` ask it over HTTP.
                member._headers = {"Authorization": f"Bearer {root.auth.create_key('root').secret}"}


@contextlib.contextmanager
def _empty_server(options: Sequence[str], *, is_cluster: bool) -> Iterator[Any]:
    if _is_server_importable():
        with (embedded_cluster if is_cluster else embedded)(options=options) as server:
            yield server
        return
    with temporary_directory(in_memory=True) as folder:
        program: _Cluster | _Server
        if is_cluster:
            program = _Cluster(folder, options=options)
        else:
            any_peer_port = ("--listen-peer-urls", "http://127.0.0.1:0")
            program = _Server(folder / "data", options=[*any_peer_port, *option_list(options)])
        try:
            yield program.start()
        finally:
            program.kill()  # The data is discarded, and a paused process would ignore SIGTERM.
