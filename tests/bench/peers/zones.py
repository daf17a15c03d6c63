"""Three members of Coordinator or etcd, with TLS, a login, and delayed links between them."""

from __future__ import annotations

import http.client
import json
import sys
from contextlib import closing
from pathlib import Path
from typing import Any

from coordinator_sdk.testing import free_port
from coordinator_sdk.trust import dialling_context
from tests.bench.peers.relay import HOST, Relay
from tests.bench.peers.servers import START_SECONDS, PeerProcesses, Program
from tests.support import production
from tests.support.member_flags import peer_flags
from tests.support.production import PASSWORD, USER, certificate
from tests.support.zones import ANY_HOST, HOSTS

MEMBERS = 3
COORDINATOR = Program((sys.executable, "-m", "coordinator", "serve"), {}, None)
ALL_KEYS = {"permType": "READWRITE", "key": "AA==", "range_end": "AA=="}
ETCD_SETUP: tuple[tuple[str, dict[str, Any]], ...] = (
    ("user/add", {"name": "root", "password": production.ROOT_PASSWORD}),
    ("user/grant", {"user": "root", "role": "root"}),
    ("user/add", {"name": USER, "password": PASSWORD}),
    ("role/add", {"name": USER}),
    ("role/grant", {"name": USER, "perm": ALL_KEYS}),
    ("user/grant", {"user": USER, "role": USER}),
    ("enable", {}),
)


def _url(port: int, host: str = HOST) -> str:
    return f"https://{host}:{port}"


def post(port: int, path: str, body: dict[str, Any], token: str = "", ca: str = "") -> Any:
    """Call etcd's JSON gateway, which both systems serve."""
    context = dialling_context(ca or certificate("ca"))
    headers = {"content-type": "application/json"} | ({"authorization": token} if token else {})
    with closing(http.client.HTTPSConnection(HOST, port, timeout=10, context=context)) as link:
        link.request("POST", f"/v3/{path}", json.dumps(body), headers)
        response = link.getresponse()
        if response.status != 200:
            raise ConnectionError(f"{path} returned {response.status}: {response.read()!r}")
        return json.load(response)


class Zones(PeerProcesses):
    """A running cluster whose members reach each other through a relay, unless the delay is 0.

    With ``in_zones``, it runs within `tests.support.zones`, and each member has one zone's address.
    """

    def __init__(
        self,
        program: Program,
        round_trip_ms: int,
        directory: Path,
        *,
        login: bool = True,
        in_zones: bool = False,
    ) -> None:
        ports = [free_port() for _ in range(MEMBERS)]
        peers = [free_port() for _ in range(MEMBERS)]
        self._relay = Relay(peers, round_trip_ms)
        advertised = self._relay.ports if round_trip_ms else peers
        self._has_login = False
        peer_urls = {f"m{n}": _url(port) for n, port in enumerate(advertised)}
        # Logins precede the measurement, so a cheap hash only shortens the run.
        cost = f"--password-cost={production.PASSWORD_COST}"
        hosts, listening = (HOSTS, ANY_HOST) if in_zones else ([HOST] * MEMBERS, HOST)
        ours = (cost, "--insecure-open") if in_zones else (cost,)  # It is open until the login.
        commands = [
            (
                *("--listen-client-urls", _url(port, listening)),
                *("--advertise-client-urls", _url(port, host)),
                *peer_flags(name, peer_urls, listen_peer_url=_url(peer)),
                *production.tls_flags(),
                *("--data-dir", str(directory / name), "--log-level", "error"),
                *(ours if program is COORDINATOR else ["--bcrypt-cost=4"]),
            )
            for name, host, port, peer in zip(peer_urls, hosts, ports, peers, strict=True)
        ]
        super().__init__(program, commands, ports)
        self.start(self._is_complete)
        try:
            if login:
                self._require_login()
        except BaseException:
            self.kill()
            raise

    def place_client(self, *, at_leader: bool) -> None:
        """Point `port` at the current leader, or at a follower."""
        self.port = self._wait_for(
            lambda port: self._leads(port) == at_leader, [self.port, *self.ports], START_SECONDS
        )

    def kill(self) -> None:
        """Kill all processes, and stop the relay."""
        super().kill()
        self._relay.close()

    def _is_complete(self, port: int) -> bool:
        for each in self.ports:
            post(each, "kv/range", {"key": "YQ=="})
        return self._leads(port)

    def _leads(self, port: int) -> bool:
        root = {"name": "root", "password": production.ROOT_PASSWORD}
        token = post(port, "auth/authenticate", root)["token"] if self._has_login else ""
        status = post(port, "maintenance/status", {}, token)
        return bool(status["leader"] == status["header"]["member_id"])

    def _require_login(self) -> None:
        if self._program is COORDINATOR:
            production.prepare(_url(self.port))
        else:
            for path, body in ETCD_SETUP:
                post(self.port, f"auth/{path}", body)
        self._has_login = True
