"""Find endpoints by the DNS SRV records of a domain."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.cli.errors import CommandError, UsageError
from coordinator.node.membership.dns import DnsFailed, MalformedAnswer, Resolver
from coordinator.node.membership.srv import srv_urls

if TYPE_CHECKING:
    from collections.abc import Sequence

SERVICES = ("coordinator-client", "etcd-client")
"""In this order; the second one is asked for only if the first does not exist."""


async def endpoints_of(
    domain: str, name: str, *, is_insecure_taken: bool, resolver: Resolver | None = None
) -> Sequence[str]:
    """Look up the client URLs of a cluster in DNS.

    Args:
        domain: Where its SRV records are.
        name: Tells clusters of one domain apart; empty for none.
        is_insecure_taken: Whether records without TLS are followed.
        resolver: Whom to ask; the name servers of this machine unless given.

    Raises:
        CommandError: There are no such records, or DNS does not answer.
    """
    resolver = resolver or Resolver()
    suffix = f"-{name}" if name else ""
    kinds = [("-ssl", "https"), *([("", "http")] if is_insecure_taken else [])]
    failures: list[DnsFailed] = []
    try:
        for service in SERVICES:
            names = {f"_{service}{kind}{suffix}._tcp.{domain}": scheme for kind, scheme in kinds}
            urls, failed = await srv_urls(resolver, names)
            if urls:
                return urls
            failures += failed
    except MalformedAnswer as error:
        raise UsageError(f"--discovery-srv: {domain!r}: {error}") from None
    if failures:
        raise CommandError(f"--discovery-srv: {failures[0]}")
    records = " or ".join(f"_{service}-ssl{suffix}._tcp.{domain}" for service in SERVICES)
    raise CommandError(f"--discovery-srv: there are no SRV records {records}")
