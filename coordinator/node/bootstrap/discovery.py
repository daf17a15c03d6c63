"""Finds the initial members of a new cluster, by a discovery token or in DNS."""

from __future__ import annotations

import asyncio
import json
import logging
from dataclasses import dataclass
from typing import TYPE_CHECKING
from urllib.parse import parse_qs, quote, urlsplit

import msgspec

from coordinator.config import ConfigError
from coordinator.net.lookups import dial_timeout
from coordinator.node.bootstrap.discovery_client import (
    POLL_SECONDS,
    REQUEST_SECONDS,
    RETRY_SECONDS,
    DiscoveryClient,
    DiscoveryRefused,
    error_message,
)
from coordinator.node.bootstrap.etcd_discovery import EtcdDiscovery, is_etcd_url
from coordinator.node.bootstrap.initial_cluster import InitialCluster, member_id, peer_url
from coordinator.node.bootstrap.srv import advertised_peer_urls, discover_srv
from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.discovery import PATH
from coordinator_sdk.protocol.urls import mask_url

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator.config import Config

_log = logging.getLogger("coordinator.discovery")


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
    _check_address(config.discovery)
    if is_etcd_url(config.discovery):
        urls = advertised_peer_urls(config)
        return await EtcdDiscovery(
            config.discovery, config.name, urls, config.trusted_ca_file
        ).meet()
    if config.discovery:
        discovery = parse_discovery_url(config.discovery)
    elif config.discovery_token:
        endpoints = tuple(url.rstrip("/") for url in config.discovery_endpoints)
        discovery = DiscoveryToken(endpoints, config.discovery_token)
    else:
        return None
    return await meet(discovery, config.name, advertised_peer_urls(config), config.trusted_ca_file)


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


def _check_address(url: str) -> None:
    """Raise `ConfigError` for a malformed host or port, which no retry could reach."""
    try:
        _ = urlsplit(url).port
    except ValueError:
        rule = "the URL must have a valid host, and its port must be a number up to 65535"
        raise ConfigError([f"--discovery: {rule}"]) from None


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
        rule = (
            f"must be written as http://HOST:PORT{PATH}TOKEN, which `coordctl discovery new` "
            "prints, or be the URL of an etcd discovery token"
        )
        raise ConfigError([f"--discovery {mask_url(url)}: {rule}"])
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
    ca_file: str = "",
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
        ca_file: Further CAs to trust for ``https`` endpoints.
        poll_s: Pause between two polls, in seconds.
        retry_s: Pause after no endpoint has answered, in seconds.

    Raises:
        DiscoveryRefused: Discovery can never succeed.
    """
    urls = [peer_url(url) for url in peer_urls]
    member = f"{member_id(urls, discovery.token):016x}"
    body = json.dumps({"name": name, "peer_urls": urls}).encode()
    clients = [DiscoveryClient(endpoint, ca_file) for endpoint in discovery.endpoints]
    logged = ""
    is_registered = False
    while True:
        try:
            if is_registered:
                state = await _ask(discovery, "GET", "", b"", clients)
            else:
                state = await _ask(discovery, "PUT", f"/{member}", body, clients)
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
    discovery: DiscoveryToken, method: str, path: str, body: bytes, clients: list[DiscoveryClient]
) -> _TokenState:
    """Try the endpoints in order; return the state of the token."""
    target = f"{PATH}{quote(discovery.token, safe='')}{path}"
    if discovery.namespace != "default":
        target += f"?namespace={quote(discovery.namespace, safe='')}"
    reasons = []
    for client in clients:
        endpoint = client.endpoint
        try:
            async with dial_timeout(REQUEST_SECONDS):
                status, answer = await client.request(method, target, body)
        except TimeoutError:
            reasons.append(f"{endpoint} did not respond within {REQUEST_SECONDS:.0f} s")
            continue
        except (OSError, ValueError, InvalidRequest) as error:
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
        reason = error_message(answer) or f"it responded with status {status}"
        if status in (400, 404, 409, 410) and error_message(answer):
            raise DiscoveryRefused([f"discovery at {endpoint}: {reason}"])
        reasons.append(f"{endpoint}: {reason}")
    raise _Unanswered("; ".join(reasons))
