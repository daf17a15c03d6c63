"""The records of the names below ``consul.``."""

from __future__ import annotations

import random
import re
from ipaddress import ip_address
from typing import TYPE_CHECKING, Final, NamedTuple

import dns.name
from dns.rcode import Rcode
from dns.rdataclass import IN
from dns.rdatatype import RdataType
from dns.rdtypes.ANY.CNAME import CNAME
from dns.rdtypes.ANY.SOA import SOA
from dns.rdtypes.IN.A import A
from dns.rdtypes.IN.AAAA import AAAA
from dns.rdtypes.IN.SRV import SRV

from coordinator.compat.consul_agent.dns.names import Subject, subject_of
from coordinator.compat.consul_agent.instances import NODE, NODE_ADDRESS, warning_weight_of
from coordinator_sdk.protocol.services import PASSING, _can_take_over

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from dns.rdata import Rdata

    from coordinator.compat.consul_agent.view import View
    from coordinator_sdk.protocol.services import Instance

DOMAIN: Final = dns.name.from_text("consul")
AUTHORITY: Final = SOA(
    IN, RdataType.SOA, "ns.consul.", "hostmaster.consul.", 1, 3600, 600, 86400, 0
)
"""Its last field tells resolvers not to cache negative answers."""
_HOST_NAME: Final = re.compile(r"(?=.{1,253}$)[\w-]{1,63}(\.[\w-]{1,63})*\.?", re.ASCII)


class Record(NamedTuple):
    """A record of an answer; ``glue`` is the address of an SRV record's target."""

    data: Rdata
    glue: Rdata | None = None


Answer = tuple[Rcode, "Iterable[Record]"]
"""Records are built on demand, because few of a large service's fit into a datagram."""


class Zone:
    """Answers questions from the agent's local copy."""

    def __init__(self, view: View, datacenter: str) -> None:
        self._view = view
        self._datacenter = datacenter.lower()

    def look_up(self, name: dns.name.Name, wanted: RdataType) -> Answer:
        """Return the response code and the records for a question."""
        if not name.is_subdomain(DOMAIN):
            return Rcode.SERVFAIL, ()
        if wanted in (RdataType.AXFR, RdataType.IXFR):
            return Rcode.NOTIMP, ()
        if name == DOMAIN and wanted in (RdataType.SOA, RdataType.NS):
            return Rcode.NOERROR, [Record(AUTHORITY)] if wanted == RdataType.SOA else []
        subject = subject_of(name.relativize(DOMAIN).labels, is_srv=wanted == RdataType.SRV)
        if subject is None:
            return Rcode.NXDOMAIN, ()
        return self._answer(subject, wanted)

    def _answer(self, subject: Subject, wanted: RdataType) -> Answer:
        can_see = self._view.has_catalog and subject.datacenter in ("", self._datacenter)
        match subject.kind:
            case "service" if can_see:
                return self._service(subject.name, subject.tag, wanted)
            case "node" if can_see:
                return _host(self._view.node_address(subject.name), wanted)
            case "addr":
                return _host(_decode_address(subject.name), wanted)
            case _:
                # The name may exist, and NXDOMAIN would make a proxy drop its servers.
                return Rcode.SERVFAIL, ()

    def _service(self, name: str, tag: str, wanted: RdataType) -> Answer:
        tagged = self._view.instances(name, frozenset([tag] if tag else []))
        instances = [instance for instance in tagged if instance._receives_traffic()]
        if not instances:
            return Rcode.NXDOMAIN, ()
        random.shuffle(instances)
        ready = [instance for instance in instances if not instance._awaits_worker()]
        prefers_ready = _can_take_over(ready, instances)
        if prefers_ready:
            instances.sort(key=lambda instance: instance._awaits_worker())
        if wanted == RdataType.SRV:
            return Rcode.NOERROR, self._locations(instances, prefers_ready)
        return Rcode.NOERROR, _addresses([instance.address for instance in instances], wanted)

    def _locations(self, instances: list[Instance], prefers_ready: bool) -> Iterator[Record]:
        for instance in {(i.address, i.port): i for i in instances}.values():
            address = _address_record(instance.address)
            if address is None:
                continue
            if isinstance(address, CNAME):
                target, glue = address.target, None
            else:
                target, glue = self._target(instance), address
            weight = instance.weight if instance.status == PASSING else warning_weight_of(instance)
            priority = 2 if prefers_ready and instance._awaits_worker() else 1
            yield Record(SRV(IN, RdataType.SRV, priority, weight, instance.port, target), glue)

    def _target(self, instance: Instance) -> dns.name.Name:
        """Return a name that resolves to an instance's IP address; its node's, if that does."""
        name = f"{instance.metadata.get(NODE, '')}.node.{self._datacenter}.consul"
        if instance.metadata.get(NODE_ADDRESS) != instance.address or not _HOST_NAME.fullmatch(
            name
        ):
            name = f"{ip_address(instance.address).packed.hex()}.addr.{self._datacenter}.consul"
        return dns.name.from_text(name)


def _decode_address(label: str) -> str | None:
    try:
        return str(ip_address(bytes.fromhex(label)))
    except ValueError:
        return None


def _host(address: str | None, wanted: RdataType) -> Answer:
    if address is None:
        return Rcode.NXDOMAIN, ()
    return Rcode.NOERROR, _addresses([address], wanted)


def _addresses(addresses: list[str], wanted: RdataType) -> Iterator[Record]:
    """Yield the IP addresses of the wanted type, or else the first alias, which stands alone."""
    alias, has_address = None, False
    for record in map(_address_record, dict.fromkeys(addresses)):
        if isinstance(record, CNAME):
            alias = alias or record
        elif record is not None and wanted in (record.rdtype, RdataType.ANY):
            has_address = True
            yield Record(record)
    if alias is not None and not has_address:
        yield Record(alias)


def _address_record(address: str) -> Rdata | None:
    """Return the record for an address; None for a URL or a path, which the SDK allows."""
    try:
        ip = ip_address(address)
    except ValueError:
        return CNAME(IN, RdataType.CNAME, address) if _HOST_NAME.fullmatch(address) else None
    if "%" in address:  # A scope means nothing to other hosts.
        return None
    return A(IN, RdataType.A, str(ip)) if ip.version == 4 else AAAA(IN, RdataType.AAAA, str(ip))
