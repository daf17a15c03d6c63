"""Finds the initial members of a new cluster, by a discovery token or in DNS."""

from __future__ import annotations

import asyncio
import contextlib
import http.client
import json
import logging
import socket
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import parse_qs, quote, urlsplit

import msgspec

from coordinator.config import ConfigError
from coordinator.node.membership.initial_cluster import InitialCluster, member_id, peer_url
from coordinator.node.membership.srv import advertised_peer_urls, discover_srv
from coordinator_sdk.protocol.discovery import PATH
from coordinator_sdk.protocol.urls import mask_url
from coordinator_sdk.reaching import connect
from coordinator_sdk.trust import dialling_context, readable_pem

if TYPE_CHECKING:
    import ssl
    from collections.abc import Sequence
    from urllib.parse import SplitResult

    from coordinator.config import Config

_log = logging.getLogger("coordinator.discovery")

POLL_SECONDS: Final = 0.5
"""Pause between two polls for the registered members."""
RETRY_SECONDS: Final = 2.0
"""Pause after no endpoint has answered."""
REQUEST_SECONDS: Final = 5.0
ANSWER_BYTES_MAX: Final = 1 << 20


class DiscoveryRefused(ConfigError):
    """The token can't be used by this member; the message says why."""


class _Unanswered(Exception):
    """No endpoint has answered; a retry may help."""


async def discover(config: Config) -> InitialCluster | None:
    """Discover the initial members of a new cluster, if the settings configure discovery.

    Waits without a timeout for name servers to answer, for a coordinator that keeps the token to be
    reachable, and for all members to register.

    Returns:
        The members; None if no discovery is configured. All members get the same URLs and ids in
        the same order. With DNS, the other members' addresses serve as their names.

    Raises:
        ConfigError: Discovery can never succeed: the token is unknown or expired, its cluster is
            complete without this member, the name is taken, or DNS has no such records.
    """
    if config.discovery_srv:
        return await discover_srv(config)
    discovery = discovery_of(config)
    if discovery is None:
        return None
    return await meet(discovery, config.name, advertised_peer_urls(config), _tls(config, discovery))


# ---------------------------------------------------------------- settings


@dataclass(frozen=True)
class DiscoveryToken:
    """A discovery token, and the coordinators that keep it.

    Attributes:
        endpoints: URLs of the coordinators to ask, ``http://HOST:PORT``.
        token: The token.
        namespace: The token's namespace.
    """

    endpoints: tuple[str, ...]
    token: str
    namespace: str = "default"


def discovery_of(config: Config) -> DiscoveryToken | None:
    """Return the configured discovery token; None if there is none.

    Raises:
        ConfigError: The URL is invalid.
    """
    if config.discovery:
        return parse_discovery_url(config.discovery)
    if config.discovery_token:
        endpoints = tuple(url.rstrip("/") for url in config.discovery_endpoints)
        return DiscoveryToken(endpoints, config.discovery_token)
    return None


def parse_discovery_url(url: str) -> DiscoveryToken:
    """Parse the URL of a discovery token.

    Raises:
        ConfigError: The URL is invalid.
    """
    parts = urlsplit(url)
    token = parts.path.removeprefix(PATH)
    if (
        parts.scheme not in ("http", "https")
        or not parts.hostname
        or not parts.path.startswith(PATH)
        or not token
        or "/" in token
    ):
        raise ConfigError(
            [f"--discovery {mask_url(url)}: must be written as http://HOST:PORT{PATH}TOKEN"]
        )
    namespace = parse_qs(parts.query).get("namespace", ["default"])[0]
    return DiscoveryToken((f"{parts.scheme}://{parts.netloc}",), token, namespace)


# ---------------------------------------------------------------- registration


class _Registration(msgspec.Struct):
    name: str
    peer_urls: list[str]


class _TokenState(msgspec.Struct):
    """The part of an endpoint's answer that a member needs."""

    size: int
    complete: bool
    members: list[_Registration]

    def cluster(self, token: str) -> InitialCluster:
        """Return the registered members; raise ValueError if they do not form a cluster."""
        urls = {each.name: each.peer_urls for each in self.members}
        return InitialCluster.of(urls, token)


async def meet(
    discovery: DiscoveryToken,
    name: str,
    peer_urls: Sequence[str],
    tls: ssl.SSLContext | None = None,
    *,
    poll_s: float = POLL_SECONDS,
    retry_s: float = RETRY_SECONDS,
) -> InitialCluster:
    """Register under a token and wait until all members have registered.

    A member's id derives from its URLs and the token, so one that restarts during discovery
    registers under the same id.

    Args:
        discovery: The token and its endpoints.
        name: Name of this member.
        peer_urls: Where the others reach it.
        tls: For ``https`` endpoints.
        poll_s: Pause between two polls, in seconds.
        retry_s: Pause after no endpoint has answered, in seconds.

    Raises:
        DiscoveryRefused: Discovery can never succeed.
    """
    urls = [peer_url(url) for url in peer_urls]
    member = f"{member_id(urls, discovery.token):016x}"
    body = json.dumps({"name": name, "peer_urls": urls}).encode()
    logged = ""
    is_registered = False
    while True:
        try:
            if is_registered:
                state = await _ask(discovery, "GET", "", b"", tls)
            else:
                state = await _ask(discovery, "PUT", f"/{member}", body, tls)
                is_registered = True
        except _Unanswered as error:
            if str(error) != logged:
                _log.warning("discovery: %s; retrying", error)
            logged = str(error)
            await asyncio.sleep(retry_s)
            continue
        names = [entry.name for entry in state.members]
        if state.complete:
            _log.info("discovery: the cluster is %s", ", ".join(names))
            return state.cluster(discovery.token)
        progress = f"{len(names)} of {state.size} members have registered: {', '.join(names)}"
        if progress != logged:
            _log.info("discovery: %s", progress)
        logged = progress
        await asyncio.sleep(poll_s)


async def _ask(
    discovery: DiscoveryToken, method: str, path: str, body: bytes, tls: ssl.SSLContext | None
) -> _TokenState:
    """Try the endpoints in order; return the state of the token."""
    target = f"{PATH}{quote(discovery.token, safe='')}{path}"
    if discovery.namespace != "default":
        target += f"?namespace={quote(discovery.namespace, safe='')}"
    reasons = []
    for endpoint in discovery.endpoints:
        try:
            async with asyncio.timeout(REQUEST_SECONDS):
                status, answer = await _request(endpoint, method, target, body, tls)
        except TimeoutError:
            reasons.append(f"{endpoint} did not respond within {REQUEST_SECONDS:.0f} s")
            continue
        except (OSError, ValueError, EOFError, http.client.HTTPException) as error:
            reasons.append(f"{endpoint} cannot be queried: {error}")
            continue
        if status == 200:
            try:
                state = msgspec.convert(answer, _TokenState)
                if state.complete:
                    state.cluster(discovery.token)
            except (msgspec.ValidationError, ValueError) as error:
                reasons.append(f"{endpoint} did not return a discovery token: {error}")
                continue
            return state
        reason = _reason(answer) or f"it responded with status {status}"
        if status in (400, 404, 409, 410) and _reason(answer):
            raise DiscoveryRefused([f"discovery at {endpoint}: {reason}"])
        reasons.append(f"{endpoint}: {reason}")
    raise _Unanswered("; ".join(reasons))


def _reason(answer: Any) -> str:
    """Return the message of an error response; empty for any other body."""
    error = answer.get("error") if isinstance(answer, dict) else None
    return str(error.get("message", "")) if isinstance(error, dict) else ""


async def _request(
    endpoint: str, method: str, target: str, body: bytes, tls: ssl.SSLContext | None
) -> tuple[int, Any]:
    """Make one HTTP request on a new connection; return the status and the JSON body."""
    parts = urlsplit(endpoint)
    is_secure = parts.scheme == "https"
    assert parts.hostname is not None
    with await connect(parts.hostname, parts.port or (443 if is_secure else 80)) as connected:
        # The thread gets a descriptor of its own, so that none is closed while it is in use.
        duplicate = connected.dup()
        executor = ThreadPoolExecutor(1, "discovery")
        exchange = executor.submit(_exchange, duplicate, parts, method, target, body, tls)
        exchange.add_done_callback(lambda _: duplicate.close())
        executor.shutdown(wait=False)
        try:
            status, text = await asyncio.wrap_future(exchange)
        finally:
            # A thread cannot be cancelled, but this ends its wait after a timeout or a signal.
            with contextlib.suppress(OSError):
                connected.shutdown(socket.SHUT_RDWR)
    if len(text) > ANSWER_BYTES_MAX:
        raise ValueError("the answer is too long")
    try:
        return status, json.loads(text)
    except (ValueError, RecursionError):
        return status, None


def _exchange(
    connected: socket.socket,
    url: SplitResult,
    method: str,
    target: str,
    body: bytes,
    tls: ssl.SSLContext | None,
) -> tuple[int, bytes]:
    """Send a request on a connected socket, and return the status and the body. Blocks."""
    host = url.netloc.rpartition("@")[2]
    headers = {"Host": host, "Connection": "close", "Content-Type": "application/json"}
    connected.setblocking(True)
    if url.scheme == "https" and tls is not None:
        connected = tls.wrap_socket(connected, server_hostname=url.hostname)
    with connected:
        connection = http.client.HTTPConnection(host)
        connection.sock = connected
        connection.request(method, target, body, headers)
        with connection.getresponse() as response:
            return response.status, response.read(ANSWER_BYTES_MAX + 1)


def _tls(config: Config, discovery: DiscoveryToken) -> ssl.SSLContext | None:
    """Return a context that trusts the system's CAs and the cluster's; None without https."""
    if not any(url.startswith("https:") for url in discovery.endpoints):
        return None
    context = dialling_context()
    if config.trusted_ca_file:
        with readable_pem(config.trusted_ca_file) as ca:
            context.load_verify_locations(ca)
    return context
