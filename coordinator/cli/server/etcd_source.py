"""Read all keys, leases and users of a live etcd, through its JSON gateway."""

from __future__ import annotations

import json
from base64 import b64decode, b64encode
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final
from urllib.parse import urlsplit

from coordinator.config import Address
from coordinator_sdk import TLS
from coordinator_sdk.protocol.auth import Access, KeyPermission
from coordinator_sdk.protocol.kv import KeyValue, LeaseInfo
from coordinator_sdk.protocol.urls import mask_url

PAGE: Final = 1000
"""Keys in the first page.

For each page etcd scans all remaining keys, so many small pages are very slow; large pages only
suit small values.
"""
PAGE_MAX: Final = 50_000
PAGE_BYTES: Final = 8 << 20
"""The target size of a page."""
TIMEOUT_SECONDS: Final = 30.0
_PREFIXES: Final = ("/v3", "/v3beta")


class SourceError(Exception):
    """The etcd can't be read."""


@dataclass
class Contents:
    """Everything that was read.

    Attributes:
        revision: The revision of the keys.
        keys: In the order in which they were created.
        leases: The leases that have not expired.
        users: The roles of each user.
        roles: The permissions of each role.
        warnings: What was not read, and why.
    """

    revision: int = 0
    keys: list[KeyValue] = field(default_factory=list)
    leases: list[LeaseInfo] = field(default_factory=list)
    users: dict[str, list[str]] = field(default_factory=dict)
    roles: dict[str, list[KeyPermission]] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)


def next_limit(limit: int, size_bytes: int) -> int:
    """Choose the size of the next page from the size of the last one."""
    if size_bytes > PAGE_BYTES:
        return max(limit // 2, 1)
    return min(limit * 2, PAGE_MAX) if size_bytes < PAGE_BYTES // 2 else limit


class Source:
    """A connection to one endpoint of the etcd.

    Args:
        url: Its client URL.
        cacert: CA file to verify it with; the system's CAs by default.
        cert: Client certificate file.
        key: Private key file of that certificate.
    """

    def __init__(self, url: str, cacert: str = "", cert: str = "", key: str = "") -> None:
        from coordinator.net.http_client import connections, send

        parts = urlsplit(url)
        self._url = mask_url(url)
        self._token = ""
        self._prefix = ""
        scheme = "https" if parts.scheme == "https" else "http"
        self._base = str(Address(scheme, parts.hostname or "", parts.port or 2379))
        tls = (
            TLS(cacert or None, cert or None, key or None).context() if scheme == "https" else None
        )
        self._send = partial(send, connections(tls), "POST", timeout=TIMEOUT_SECONDS)

    def ask(self, route: str, **body: Any) -> Any:
        """Call a route of the gateway, and return the decoded response.

        Raises:
            SourceError: It failed, or was refused.
        """
        if not self._prefix:
            self._prefix = self._find_prefix()
        status, answer = self._post(f"{self._prefix}/{route}", body)
        if status != 200:
            raise SourceError(f"{self._url}: {answer.get('error', status)}")
        return answer

    def _find_prefix(self) -> str:
        """Find the path prefix of the gateway, which differs by etcd's version."""
        for prefix in _PREFIXES:
            if self._post(f"{prefix}/cluster/member/list", {})[0] != 404:
                return prefix
        raise SourceError(
            f"{self._url}: no etcd 3.3 or later responds at this address, or its JSON gateway is "
            "disabled (--enable-grpc-gateway=false)"
        )

    def _post(self, path: str, body: dict[str, Any]) -> tuple[int, Any]:
        headers = {"authorization": self._token} if self._token else {}
        try:
            status, data = self._send(self._base + path, headers=headers, json=body)
        except OSError as error:
            raise SourceError(f"{self._url}: {error}") from None
        try:
            return status, {} if status == 404 else json.loads(data)
        except ValueError:
            raise SourceError(f"{self._url}: the response is not JSON") from None

    def log_in(self, user: str, password: str) -> None:
        """Log in, if a user was given.

        Raises:
            SourceError: User or password are wrong.
        """
        if user:
            self._token = self.ask("auth/authenticate", name=user, password=password)["token"]

    def read(self) -> Contents:
        """Read everything, with all keys at one revision.

        Raises:
            SourceError: It cannot be read.
        """
        contents = Contents(leases=self._leases())
        self._read_keys(contents)
        lease_ids = {lease.lease for lease in contents.leases}
        unlisted = {key.lease for key in contents.keys if key.lease} - lease_ids
        contents.leases += [
            lease for lease_id in sorted(unlisted) for lease in self._lease(lease_id)
        ]
        lease_ids = {lease.lease for lease in contents.leases}
        live = [key for key in contents.keys if not key.lease or key.lease in lease_ids]
        if expired := len(contents.keys) - len(live):
            contents.keys = live
            contents.warnings.append(
                f"{expired} keys were skipped because their leases expired during the import"
            )
        try:
            self._read_users(contents)
        except SourceError as error:
            contents.users, contents.roles = {}, {}
            contents.warnings.append(
                f"users and roles were skipped because only root can read them: {error}"
            )
        return contents

    def _read_keys(self, contents: Contents) -> None:
        start = end = b64encode(b"\0").decode()
        revision, limit = 0, PAGE
        while True:
            answer = self.ask(
                "kv/range", key=start, range_end=end, limit=str(limit), revision=str(revision)
            )
            # Read every page at the revision of the first.
            revision = revision or int(answer["header"]["revision"])
            page = [
                KeyValue(
                    b64decode(row["key"]),
                    int(row["create_revision"]),
                    lease=int(row.get("lease", 0)),
                    value=b64decode(row.get("value", "")),
                )
                for row in answer.get("kvs", ())
            ]
            contents.keys += page
            if not answer.get("more"):
                break
            start = b64encode(page[-1].key + b"\0").decode()
            limit = next_limit(limit, sum(len(row.key) + len(row.value) for row in page))
        contents.revision = revision
        # The lock and election recipes depend on the order of creation.
        contents.keys.sort(key=lambda row: (row.create_revision, row.key))

    def _leases(self) -> list[LeaseInfo]:
        listed = self.ask("lease/leases").get("leases", ())
        return [lease for row in listed for lease in self._lease(int(row["ID"]))]

    def _lease(self, number: int) -> list[LeaseInfo]:
        answer = self.ask("lease/timetolive", ID=str(number))
        left_s = int(answer.get("TTL", 0))
        if left_s < 0:
            return []
        return [LeaseInfo(number, int(answer["grantedTTL"]) * 1000, left_s * 1000)]

    def _read_users(self, contents: Contents) -> None:
        for user in self.ask("auth/user/list").get("users", ()):
            contents.users[user] = self.ask("auth/user/get", name=user).get("roles", [])
        for role in self.ask("auth/role/list").get("roles", ()):
            permissions = self.ask("auth/role/get", role=role).get("perm", ())
            contents.roles[role] = [
                KeyPermission(
                    int(Access[permission.get("permType", "READ")]),
                    b64decode(permission.get("key", "")),
                    b64decode(permission.get("range_end", "")),
                )
                for permission in permissions
                if role != "root"
            ]
