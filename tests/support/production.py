"""The production profile: TLS, a login that is not root's, scraped metrics and realistic syncs.

With ``--profile=production``, every server that a test starts through the shared helpers is set up
this way. The CA and the credential are in the SDK's environment variables, so clients, agents and
other programs need no arguments. A test that enables authentication itself is marked
``own_authentication``, and gets everything except the login.
"""

from __future__ import annotations

import atexit
import contextlib
import http.client
import json
import os
import shutil
import ssl
import tempfile
import urllib.request
from collections.abc import Mapping, Sequence
from functools import cache, partial
from pathlib import Path
from typing import Any, BinaryIO
from urllib.parse import urlsplit

from coordinator_sdk import testing
from coordinator_sdk.protocol.auth import ACTIONS
from coordinator_sdk.testing import ClusterProcess, CoordinatorProcess
from coordinator_sdk.trust import dialling_context
from tests.support import slow_disk
from tests.support.slow_site import sitecustomize
from tests.support.waiting import block_until

USER = "application"
PASSWORD = "the password of the application"
STRANGER = "stranger"
"""The name in a client certificate that belongs to no user."""
ROOT_PASSWORD = "the password of root"
PASSWORD_COST = 10
"""A hash takes 1 MiB and some milliseconds, so that thousands of logins fit into a test run."""
REQUEST_SECONDS = 30.0
_CREDENTIAL = {"COORDINATOR_USER": USER, "COORDINATOR_PASSWORD": PASSWORD}
_SETUP: Sequence[tuple[str, str, Mapping[str, Any] | None]] = (
    ("POST", "/v1/users", {"user": USER, "password": PASSWORD, "certificate_names": [USER]}),
    ("POST", "/v1/roles", {"role": USER}),
    ("PUT", f"/v1/users/{USER}/roles/{USER}", None),
    *(
        ("POST", f"/v1/roles/{USER}/grant", {"domain": {"action": f"{domain}:*"}})
        for domain in sorted({action.partition(":")[0] for action in ACTIONS})
    ),
    (
        "POST",
        f"/v1/roles/{USER}/grant",
        {"key": {"access": "readwrite", "key": "\0", "range_end": "\0"}},
    ),
    ("POST", "/v1/auth/init", {"password": ROOT_PASSWORD}),
)

is_chosen = False
"""Whether the tests run under the profile."""
has_login = False
"""Whether the profile enables authentication for the current test."""
secured_ports: list[int] = []
"""The port of each server that has been started with the profile's settings."""
_tokens: dict[str, str] = {}


# ---------------------------------------------------------------- for any test


@cache
def certificates() -> Path:
    """Return a folder with the files of ``coordctl certs``, for `USER` and `STRANGER`."""
    from coordinator.net.tls.folder import CertificateFolder, CertificateRequest

    folder = Path(tempfile.mkdtemp(prefix="certs-"))
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    CertificateFolder(folder).create(CertificateRequest([], [USER, STRANGER], 365, 3650))
    return folder


def certificate(name: str) -> str:
    """Return the path of one of the `certificates`, such as ``ca`` or ``server-key``."""
    return str(certificates() / f"{name}.pem")


@cache
def client_context() -> ssl.SSLContext:
    """Return a context that trusts the members' client ports, and can prove to be `USER`."""
    context = dialling_context(certificate("ca"))
    context.load_cert_chain(certificate(USER), certificate(f"{USER}-key"))
    return context


def server_context(name: str = "server") -> ssl.SSLContext:
    """Return a context that presents the certificate of the client port, or of the peer port."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate(name), certificate(f"{name}-key"))
    return context


def settings() -> dict[str, Any]:
    """Return a member's settings under the profile, by their names in `Config`."""
    return {
        "cert_file": certificate("server"),
        "key_file": certificate("server-key"),
        "peer_cert_file": certificate("peer"),
        "peer_key_file": certificate("peer-key"),
        "peer_trusted_ca_file": certificate("peer-ca"),
        "password_cost": PASSWORD_COST,
    }


def tls_flags() -> list[str]:
    """Return the flags for TLS on the client and peer ports, which etcd accepts too."""
    return [
        *("--cert-file", certificate("server")),
        *("--key-file", certificate("server-key")),
        *("--peer-cert-file", certificate("peer")),
        *("--peer-key-file", certificate("peer-key")),
        *("--peer-trusted-ca-file", certificate("peer-ca")),
    ]


def environment() -> dict[str, str]:
    """Return the variables with which an SDK program reaches a prepared cluster."""
    return {"COORDINATOR_CACERT": certificate("ca"), **_CREDENTIAL}


def prepare(url: str, *, with_login: bool = True) -> str:
    """Create `USER` and enable authentication unless that is done, and scrape a member's metrics.

    Returns:
        A token of the user; empty without a login.
    """
    token = ""
    with contextlib.closing(_connect(url)) as connection:
        if with_login:
            status, answer = _request(connection, "GET", "/v1/auth/status", allowed=(200, 401))
            if status == 200 and not json.loads(answer)["enabled"]:
                for method, path, body in _SETUP:
                    block_until(path, partial(_set_up, connection, method, path, body))
            token = _log_in(connection)
        _, metrics = _request(connection, "GET", "/metrics")
    if is_chosen:
        slow_disk.verify(metrics.decode())
    secured_ports.append(connection.port)
    return token


def _set_up(connection: http.client.HTTPSConnection, method: str, path: str, body: Any) -> bool:
    """Send a request; return False while the cluster's format waits for a member to start."""
    status, answer = _request(connection, method, path, body, allowed=(200, 201, 409))
    assert status != 409 or json.loads(answer)["error"]["code"] == "upgrade_needed", answer
    return status != 409


def _connect(url: str) -> http.client.HTTPSConnection:
    return http.client.HTTPSConnection(
        urlsplit(url).netloc, timeout=REQUEST_SECONDS, context=client_context()
    )


def _request(
    connection: http.client.HTTPSConnection,
    method: str,
    path: str,
    body: Mapping[str, Any] | None = None,
    allowed: Sequence[int] = (200, 201),
) -> tuple[int, bytes]:
    text = None if body is None else json.dumps(body)
    connection.request(method, path, text, {"content-type": "application/json"})
    response = connection.getresponse()
    content = response.read()
    if response.status not in allowed:
        raise ConnectionError(f"{method} {path} returned {response.status}: {content!r}")
    return response.status, content


def _log_in(connection: http.client.HTTPSConnection) -> str:
    _, answer = _request(connection, "POST", "/v1/auth/login", {"user": USER, "password": PASSWORD})
    token: str = json.loads(answer)["token"]
    return token


class ProductionCluster(ClusterProcess):
    """A cluster with the profile's settings, whether or not the profile is chosen."""

    def _new_member(self) -> CoordinatorProcess:
        return _secured(_plain_new_member(self))

    def start(self, within: Any = testing.READY_SECONDS) -> ProductionCluster:
        """Start the members, enable authentication and scrape the metrics."""
        super().start(within)
        for member in self.members:
            _tokens[member.url] = prepare(member.url)
        return self


# ---------------------------------------------------------------- under the chosen profile


def scheme() -> str:
    """Return the scheme of the servers that the shared helpers start."""
    return "https" if is_chosen else "http"


def url(port: int, host: str = "127.0.0.1") -> str:
    """Return the URL of a server that the shared helpers start on a port."""
    return f"{scheme()}://{host}:{port}"


def context() -> ssl.SSLContext | None:
    """Return the TLS context for a connection to such a server; None for plain text."""
    return client_context() if is_chosen else None


def use() -> None:
    """Choose the profile for all servers that this process starts from now on."""
    global is_chosen
    is_chosen = True
    os.environ["COORDINATOR_CACERT"] = certificate("ca")
    sitecustomize.install()  # For the members that run in this process.
    slow_disk.use_everywhere()
    create, wait = CoordinatorProcess.__init__, CoordinatorProcess.wait_until_ready

    def create_with_tls(member: CoordinatorProcess, *args: Any, **options: Any) -> None:
        create(member, *args, **options)
        member.url = _with_tls(member.url)

    def launch_with_tls(member: CoordinatorProcess, command: Sequence[str], log: BinaryIO) -> Any:
        # The test's own options come later, so they win.
        at = command.index("--data-dir")
        return launch(member, [*command[:at], *_flags(), *command[at:]], log)

    def wait_and_prepare(member: CoordinatorProcess, *args: Any, **options: Any) -> None:
        wait(member, *args, **options)
        _tokens[member.url] = prepare(member.url, with_login=has_login)

    launch = CoordinatorProcess._launch
    for kind, name, method in (
        (CoordinatorProcess, "__init__", create_with_tls),
        (CoordinatorProcess, "_launch", launch_with_tls),
        (CoordinatorProcess, "wait_until_ready", wait_and_prepare),
        (ClusterProcess, "_new_member", ProductionCluster._new_member),
    ):
        setattr(kind, name, method)


def begin_test(*, with_login: bool) -> None:
    """Put the credential into the environment, or take it out, before a test's fixtures start."""
    global has_login
    has_login = with_login
    for name, value in _CREDENTIAL.items():
        if with_login:
            os.environ[name] = value
        else:
            os.environ.pop(name, None)


_plain_new_member = ClusterProcess._new_member
_plain_open = testing._open


def _with_tls(text: str) -> str:
    return text.replace("http://", "https://")


def _flags() -> list[str]:
    return [f"--{name.replace('_', '-')}={value}" for name, value in settings().items()]


def _secured(member: CoordinatorProcess) -> CoordinatorProcess:
    member.url, member.peer_url = _with_tls(member.url), _with_tls(member.peer_url)
    member.options = [*_flags(), *map(_with_tls, member.options)]
    return member


def _open(request: str | urllib.request.Request, within: float) -> Any:
    """Open a URL for `CoordinatorProcess`, which itself knows neither CAs nor credentials."""
    url = request if isinstance(request, str) else request.full_url
    if not url.startswith("https://"):
        return _plain_open(request, within)
    opener = urllib.request.build_opener(
        urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=client_context())
    )
    token = _tokens.get(f"https://{urlsplit(url).netloc}")
    if token and urlsplit(url).path.startswith("/v1/"):
        opener.addheaders = [("authorization", f"Bearer {token}")]
    return opener.open(request, timeout=within)


testing._open = _open
