"""Tokens that let a new cluster's members find each other; not service discovery."""

from __future__ import annotations

import secrets
from typing import TYPE_CHECKING
from urllib.parse import parse_qs, quote, urlsplit

from ._base.argument_errors import shows_usage
from ._base.arguments import to_str_list
from ._parts.part import ClientPart
from .errors import InvalidRequest
from .protocol.discovery import PATH, DiscoveryGet, DiscoveryInfo, DiscoveryNew, DiscoveryRegister
from .protocol.urls import mask_url

if TYPE_CHECKING:
    from collections.abc import Sequence


__all__ = ["Discovery", "split_url"]


def split_url(url: str) -> tuple[str, str, str]:
    """Split a discovery URL into endpoint, namespace and token.

    Args:
        url: Such as ``http://127.0.0.1:2379/v1/discovery/<token>``, or a token alone.

    Returns:
        The endpoint (empty for a bare token), the namespace (empty if the URL names none), and the
        token.

    Raises:
        InvalidRequest: ``url`` is not a discovery URL.
    """
    if "/" not in url:
        return "", "", url
    parts = urlsplit(url)
    token = parts.path.removeprefix(PATH)
    if not parts.netloc or not parts.path.startswith(PATH) or not token or "/" in token:
        raise InvalidRequest(
            f"url: {mask_url(url)!r} does not have the form http://HOST:PORT{PATH}TOKEN",
            field="url",
        )
    namespace = parse_qs(parts.query).get("namespace", [""])[0]
    return f"{parts.scheme}://{parts.netloc}", namespace, token


class Discovery(ClientPart):
    """Cluster bootstrap, not service discovery, for which you use `Client.services`.

    Its tokens let the members of a new cluster find each other. Available as `Client.discovery`.
    """

    def _attribute_hint(self, name: str) -> str:
        hint = super()._attribute_hint(name)
        return hint and f"for service discovery, use `client.services`; to form a cluster, {hint}"

    async def new(self, size: int = 3) -> str:
        """Create a token for a new cluster; it is valid for a day.

        Args:
            size: The initial number of members, from 1 to 9.

        Returns:
            The token's URL at the current endpoint, for ``coordinator serve --discovery``.
        """
        body = DiscoveryNew(self._namespace, size, secrets.token_hex(16))
        discovery = await self._connection.call(body)
        url = f"{self._connection.endpoint.url}{PATH}{discovery.token}"
        if self._namespace == "default":
            return url
        return f"{url}?namespace={quote(self._namespace, safe='')}"

    async def get(self, token: str, *, revision: int = 0) -> DiscoveryInfo:
        """Read a token: the expected number of members, and those that have registered.

        Args:
            token: The token, or its URL.
            revision: Read as of this revision; 0 for the latest.

        Raises:
            NotFound: There is no such token.
            Gone: The token has expired.
        """
        _, namespace, token = split_url(token)
        body = DiscoveryGet(namespace or self._namespace, token, revision)
        return await self._connection.call(body)

    @shows_usage("this call forms a cluster; for a service, use client.services.register()")
    async def register(
        self, token: str, member: int, name: str, peer_urls: Sequence[str]
    ) -> DiscoveryInfo:
        """Register a member of the new cluster; ``coordinator serve`` does this automatically.

        Args:
            token: The token, or its URL.
            member: The member ID.
            name: The member name.
            peer_urls: The URLs at which other members reach it.

        Returns:
            The token, with the members registered so far.

        Raises:
            NotFound: There is no such token.
            Gone: The token has expired.
            AlreadyExists: Another member has registered with this name, or one of these URLs.
            Conflict: All expected members have already registered.
        """
        _, namespace, token = split_url(token)
        body = DiscoveryRegister(
            namespace or self._namespace, token, member, name, to_str_list(peer_urls, "peer_urls")
        )
        return await self._connection.call(body)
