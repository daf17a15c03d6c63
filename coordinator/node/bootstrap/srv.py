"""Finds the initial members of a cluster by SRV records in DNS, as etcd does."""

from __future__ import annotations

import asyncio
import logging
import socket
from dataclasses import replace
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from coordinator.config import ConfigError
from coordinator.node.bootstrap.initial_cluster import InitialCluster
from coordinator.node.bootstrap.resolver import DnsFailed, InvalidDomainName, Resolver

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from coordinator.config import Config

_log = logging.getLogger("coordinator.discovery")

SERVICES: Final = ("coordinator-server", "etcd-server")
"""Service names in order of preference; the second is queried only if the first has no records."""
RETRY_SECONDS: Final = 2.0


async def discover_srv(
    config: Config, resolver: Resolver | None = None, retry_s: float = RETRY_SECONDS
) -> InitialCluster:
    """Look up the initial members in DNS, retrying until it answers.

    Only URLs and ids are the same on all members. DNS has no member names, so this member uses its
    own name for itself and their addresses for the others.

    Args:
        config: ``--discovery-srv``, ``--discovery-srv-name``, the name and the advertised URLs.
        resolver: The resolver; this machine's name servers by default.
        retry_s: Pause between two attempts, in seconds.

    Raises:
        ConfigError: There are no such records, or this member is not among them.
    """
    resolver = resolver or Resolver()
    logged = ""
    while True:
        try:
            urls = await _member_urls(config, resolver)
            mine = await _own_urls(advertised_peer_urls(config), urls)
            return _cluster(config, urls, mine)
        except InvalidDomainName as error:
            raise ConfigError([f"--discovery-srv {config.discovery_srv}: {error}"]) from None
        except (DnsFailed, socket.gaierror) as error:
            if str(error) != logged:
                _log.warning("%s; retrying until DNS answers, or use --initial-cluster", error)
            logged = str(error)
            await asyncio.sleep(retry_s)


async def count_srv_members(config: Config) -> int:
    """Return the number of members in DNS; 0 if that is unknown, so as not to block a restart."""
    try:
        return len(await _member_urls(config, Resolver()))
    except (ConfigError, DnsFailed, InvalidDomainName):
        return 0


async def _member_urls(config: Config, resolver: Resolver) -> list[str]:
    """Return the peer URLs of all members, sorted.

    Raises:
        DnsFailed: A lookup failed. With only some of the records, two clusters could form.
    """
    suffix = f"-{config.discovery_srv_name}" if config.discovery_srv_name else ""
    queried: list[str] = []
    for service in SERVICES:
        names = {
            f"_{kind}{suffix}._tcp.{config.discovery_srv}": scheme
            for kind, scheme in ((f"{service}-ssl", "https"), (service, "http"))
        }
        queried += names
        urls, failures = await srv_urls(resolver, names)
        if failures:
            raise failures[0]
        if urls:
            return sorted(dict.fromkeys(urls))
    missing = ", ".join(queried)
    raise ConfigError(
        [f"--discovery-srv {config.discovery_srv}: there are no SRV records for {missing}"]
    )


async def srv_urls(
    resolver: Resolver, names: Mapping[str, str]
) -> tuple[list[str], list[DnsFailed]]:
    """Look up several names; a failure of one does not affect the others.

    Args:
        resolver: The resolver.
        names: The names, each with the scheme of its URLs.

    Returns:
        The URLs of all records found, and the errors of the failed lookups.
    """
    urls: list[str] = []
    failures: list[DnsFailed] = []
    for name, scheme in names.items():
        try:
            records = await resolver.srv(name)
        except DnsFailed as error:
            failures.append(error)
            continue
        urls += [f"{scheme}://{record.target}:{record.port}" for record in records]
    return urls, failures


async def _own_urls(advertised: Sequence[str], urls: Sequence[str]) -> list[str]:
    """Return the URLs that resolve to this member's scheme, address and port."""
    own = [address for url in advertised for address in await _addresses(url)]
    return [url for url in urls if any(address in own for address in await _addresses(url))]


def advertised_peer_urls(config: Config) -> tuple[str, ...]:
    """Return the peer URLs at which the others reach this member, as written in the flags."""
    return config.initial_advertise_peer_urls or config.listen_peer_urls


async def _addresses(url: str) -> list[tuple[str, str, int]]:
    parts = urlsplit(url)
    assert parts.hostname is not None
    assert parts.port is not None
    loop = asyncio.get_running_loop()
    try:
        resolved = await loop.getaddrinfo(parts.hostname, parts.port, type=socket.SOCK_STREAM)
    except socket.gaierror as error:
        raise socket.gaierror(
            error.errno, f"{parts.hostname} cannot be resolved: {error.strerror}"
        ) from None
    return [(parts.scheme, str(place[0]), int(place[1])) for *_, place in resolved]


def _cluster(config: Config, urls: list[str], mine: list[str]) -> InitialCluster:
    if len(mine) != 1:
        own = ", ".join(advertised_peer_urls(config))
        listed = ", ".join(urls)
        wrong = (
            f"matches {len(mine)} members in the SRV records of"
            if mine
            else "matches no member in the SRV records of"
        )
        raise ConfigError(
            [f"--initial-advertise-peer-urls {own}: {wrong} {config.discovery_srv}: {listed}"]
        )
    members = {config.name if url in mine else url.partition("://")[2]: (url,) for url in urls}
    cluster = InitialCluster.of(members, config.initial_cluster_token)
    return replace(cluster, has_names=False)
