"""Find namespaces and key prefixes that are close to their quota."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.api.monitoring.domain_events import DomainEvents, resolved
from coordinator.api.monitoring.formatting import coordctl
from coordinator.api.monitoring.object_scan import Name, ObjectScan
from coordinator.api.monitoring.thresholds import QUOTA_SHARE
from coordinator.state.quotas.records import NAMESPACE
from coordinator.wire.quota_limits import limits_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.state.keyspace.ranges import Steps
    from coordinator.state.quotas.accounts import Account
    from coordinator_sdk.protocol.monitoring import ClusterFinding

DOMAIN: Final = "quotas"


class QuotaScan(ObjectScan):
    """Checks the quotas. A namespace is named by itself, a key prefix within its namespace."""

    domain = DOMAIN
    records = DOMAIN, ""
    noun = "quota"

    def objects(self) -> Iterator[Name | None]:
        """Yield the namespaces and key prefixes that have a quota."""
        usage = self.node.machine.usage
        if usage.has_quotas:
            for account in [*usage.namespaces.values(), *usage.prefixes.values()]:
                yield _name(account)

    def examine(self, namespace: str, name: str) -> Steps[list[ClusterFinding]]:
        """Return a finding if the usage is above `QUOTA_SHARE` of a limit."""
        yield from ()
        usage = self.node.machine.usage
        return [
            self._near_quota(account, (namespace, name))
            for account in (usage.namespaces.get(name), usage.prefixes.get(name))
            if account is not None
            and _name(account) == (namespace, name)
            and _fullest(account)[0] > QUOTA_SHARE
        ]

    def _near_quota(self, account: Account, name: Name) -> ClusterFinding:
        share, used, limit, unit = _fullest(account)
        is_namespace = account.scope == NAMESPACE
        found = (
            f"{'Namespace' if is_namespace else 'Key prefix'} {account.name!r} has used "
            f"{share:.0%} of its quota ({used:,} of {limit:,} {unit.replace('_', ' ')})"
        )
        if is_namespace and account.kinds:
            _, largest = max((getattr(each, unit), kind) for kind, each in account.kinds.items())
            found += f", mostly for {largest}"
        effect = "New data is rejected" if share >= 1 else "At 100%, new data is rejected"
        return self.finding(
            f"{account.scope}_near_quota",
            name,
            0,
            f"{found}. {effect}",
            "Delete data that is no longer needed, or raise the quota. Review the usage",
            coordctl("namespace show", "default", account.name)
            if is_namespace
            else "coordctl quota ls",
        )


def _name(account: Account) -> Name | None:
    if account.quota is None:
        return None
    return account.name if account.scope == NAMESPACE else account.quota.namespace, account.name


def _fullest(account: Account) -> tuple[float, int, int, str]:
    """Return the used share, the usage, the limit and the unit of the closest limit."""
    shares = ((used / limit, used, limit, unit) for used, limit, unit in limits_of(account.view()))
    return max(shares, default=(0.0, 0, 0, ""))


EVENTS: Final = DomainEvents(
    scan=QuotaScan,
    resolutions={
        "namespace_near_quota": resolved("namespace {name} was near its quota for {duration}"),
        "prefix_near_quota": resolved("key prefix {name} was near its quota for {duration}"),
    },
)
