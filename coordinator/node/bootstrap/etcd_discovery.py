"""Finds the initial members through an etcd discovery service.

This follows etcd's "Discovery service protocol". A token is a directory of the v2 API, which has
the cluster's size in ``_config/size``. Each member adds a key, and the first ones form the cluster.
"""

from __future__ import annotations

import asyncio
import logging
import re
from typing import TYPE_CHECKING, Final
from urllib.parse import quote, urlencode, urlsplit

import msgspec

from coordinator.config import ConfigError
from coordinator.net.lookups import dial_timeout
from coordinator.node.bootstrap.discovery_client import (
    POLL_SECONDS,
    REQUEST_SECONDS,
    RETRY_SECONDS,
    DiscoveryClient,
    DiscoveryRefused,
)
from coordinator.node.bootstrap.initial_cluster import InitialCluster, member_id, peer_url
from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.discovery import PATH

if TYPE_CHECKING:
    from collections.abc import Sequence

_log = logging.getLogger("coordinator.discovery")
_NEW_TOKEN: Final = (
    "create a token with `curl -X PUT URL/_config/size -d value=3` or `coordctl discovery new`"
)


class _Node(msgspec.Struct, rename="camel"):
    key: str = ""
    value: str = ""
    dir: bool = False
    created_index: int = 0
    nodes: list[_Node] = []


def is_etcd_url(url: str) -> bool:
    """Return whether a URL can name a token of an etcd discovery service, and is not our own."""
    parts = urlsplit(url)
    has_token = bool(parts.path.strip("/")) and not f"{parts.path}/".startswith(PATH)
    return parts.scheme in ("http", "https") and bool(parts.hostname) and has_token


class EtcdDiscovery:
    """One member's use of a token.

    Args:
        url: The URL of the token.
        name: The name of this member.
        peer_urls: Where the others reach it.
        ca_file: Further CAs to trust for an ``https`` URL.
    """

    def __init__(self, url: str, name: str, peer_urls: Sequence[str], ca_file: str = "") -> None:
        parts = urlsplit(url)
        server = f"{parts.scheme}://{parts.netloc}"
        self._client = DiscoveryClient(server, ca_file, "application/x-www-form-urlencoded")
        self._endpoint = self._client.endpoint
        self._path = quote(parts.path.rstrip("/"), safe="/%")
        # Members may reach the service by different hosts and prefixes, but need the same ids.
        self._token = self._path.rpartition("/")[2]
        self._name = name
        urls = sorted(map(peer_url, peer_urls))
        self._id = f"{member_id(urls, self._token):x}"
        self._entry = ",".join(f"{name}={url}" for url in urls)

    async def meet(self) -> InitialCluster:
        """Register, and wait until all members have; raise `DiscoveryRefused` if that is futile."""
        logged = ""
        while True:
            try:
                size, entries = await self._register()
            except ConfigError:
                raise
            except (OSError, ValueError, InvalidRequest) as error:
                level, pause_s = logging.WARNING, RETRY_SECONDS
                news = f"{self._endpoint} cannot be queried: {str(error) or 'timeout'}; retrying"
            else:
                if len(entries) == size:
                    return self._cluster(entries)
                level, pause_s = logging.INFO, POLL_SECONDS
                news = f"{len(entries)} of {size} members have registered: {_names(entries)}"
            if news != logged:
                _log.log(level, "discovery: %s", news)
            logged = news
            await asyncio.sleep(pause_s)

    async def _register(self) -> tuple[int, list[str]]:
        """Register unless that is done; return the cluster's size, and its members so far."""
        text = (await self._ask("GET", "/_config/size")).value.strip()
        if not re.fullmatch(r"[1-9][0-9]{0,2}", text):
            raise self._refusal(f"the token's size {text[:20]!r} is invalid; {_NEW_TOKEN}")
        size = int(text)
        entries = await self._entries(size)
        if self._entry not in entries:
            await self._ask("PUT", f"/{self._id}?prevExist=false", value=self._entry)
            entries = await self._entries(size)
        return size, entries

    async def _entries(self, size: int) -> list[str]:
        """Return the registrations that count, and check that this member can be among them."""
        by_name: dict[str, str] = {}
        for node in sorted((await self._ask("GET", "")).nodes, key=lambda each: each.created_index):
            name = node.value.partition("=")[0]
            if node.key.endswith(f"/{self._id}") and name != self._name:
                raise self._refusal(
                    f"this member's peer URLs are already registered as {name!r}; use that --name, "
                    "or other --initial-advertise-peer-urls"
                )
            # If two members register one name at the same time, the later one does not count.
            if not node.dir and len(by_name) < size:
                by_name.setdefault(name, node.value)
        entries = list(by_name.values())
        if by_name.get(self._name, self._entry) != self._entry:
            raise self._refusal(
                f"the name {self._name!r} is already registered with other peer URLs; "
                "choose another --name"
            )
        if self._name not in by_name and len(entries) == size:
            raise self._refusal(
                f"the cluster of this token is full: {_names(entries)}; to join it, run `coordctl "
                "member add`, and start without --discovery; for a new cluster, use a new token"
            )
        return entries

    def _cluster(self, entries: list[str]) -> InitialCluster:
        try:
            cluster = InitialCluster.parse(",".join(entries), self._token)
        except ValueError as error:
            raise self._refusal(f"a registration is invalid: {error}; use a new token") from None
        _log.info("discovery: the cluster is %s", _names(entries))
        return cluster

    async def _ask(self, method: str, path: str, **form: str) -> _Node:
        async with dial_timeout(REQUEST_SECONDS):
            body = urlencode(form).encode()
            status, answer = await self._client.request(method, self._path + path, body)
        fields = answer if isinstance(answer, dict) else {}
        if status == 412:  # An earlier attempt has registered this member.
            return _Node()
        if status >= 500 or status in (401, 403, 408, 429):
            raise ValueError(f"it responded with status {status}")
        if 300 <= status < 400:
            raise self._refusal(
                f"it responded with a redirect (status {status}), which members do not follow; "
                "set --discovery to the URL that it leads to"
            )
        try:
            return msgspec.convert(fields.get("node"), _Node)
        except msgspec.ValidationError:
            reason = str(fields.get("message") or f"status {status}")[:200]
            advice = f"check the URL, or {_NEW_TOKEN}"
            raise self._refusal(f"the token is unknown ({reason}); {advice}") from None

    def _refusal(self, reason: str) -> DiscoveryRefused:
        return DiscoveryRefused([f"discovery at {self._endpoint}: {reason}"])


def _names(entries: list[str]) -> str:
    return ", ".join(entry.partition("=")[0] for entry in entries)
