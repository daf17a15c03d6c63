"""Find endpoints by the DNS SRV records of a domain."""

from __future__ import annotations

from coordinator.cli.errors import CommandError, UsageError
from coordinator.node.bootstrap.resolver import DnsFailed, InvalidDomainName, Resolver
from coordinator.node.bootstrap.srv import srv_urls

SERVICES = ("coordinator-client", "etcd-client")
"""Tried in order; the second is queried only if the first has no records."""


async def endpoints_of(domain: str, name: str, *, allow_insecure: bool) -> list[str]:
    """Look up the client URLs of a cluster in DNS.

    Args:
        domain: The domain of the SRV records.
        name: Suffix of the service name, for several clusters in one domain; may be empty.
        allow_insecure: Whether records without TLS are used.

    Raises:
        CommandError: There are no such records, or DNS does not answer.
    """
    resolver = Resolver()
    suffix = f"-{name}" if name else ""
    kinds = [("-ssl", "https"), *([("", "http")] if allow_insecure else [])]
    failures: list[DnsFailed] = []
    try:
        for service in SERVICES:
            names = {f"_{service}{kind}{suffix}._tcp.{domain}": scheme for kind, scheme in kinds}
            urls, failed = await srv_urls(resolver, names)
            if urls:
                return list(urls)
            failures += failed
    except InvalidDomainName as error:
        raise UsageError(f"--discovery-srv: {domain!r}: {error}") from None
    if failures:
        raise CommandError(f"--discovery-srv: {failures[0]}")
    records = " or ".join(f"_{service}-ssl{suffix}._tcp.{domain}" for service in SERVICES)
    raise CommandError(f"--discovery-srv: there are no SRV records for {records}")
