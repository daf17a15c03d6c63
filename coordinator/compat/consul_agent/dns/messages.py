"""Decode a DNS query, and encode as much of its answer as fits.

As in Consul, a shortened answer does not have the TC flag: any subset of a service's instances is
usable, whereas a client that cannot retry over TCP would discard a flagged answer.
"""

from __future__ import annotations

import contextlib
from itertools import islice
from typing import TYPE_CHECKING, Final

import dns.message
from dns import flags, opcode, rdataclass, rrset
from dns.exception import DNSException, TooBig
from dns.rcode import Rcode
from dns.rdtypes.IN.SRV import SRV
from dns.renderer import ADDITIONAL, ANSWER, AUTHORITY, Renderer

from coordinator.compat.consul_agent.dns import zone

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dns.name import Name
    from dns.rdata import Rdata

PLAIN_BYTES: Final = 512
"""The size of a datagram for a client that does not ask for more."""
PLAIN_RECORDS: Final = 3
"""The most records that such a client gets, as in Consul."""
MESSAGE_BYTES_MAX: Final = 65_000
_HEADER_BYTES: Final = 12
_RECORD_OVERHEAD_BYTES: Final = 12
_EDNS_BYTES: Final = 11
_POINTER_MAX: Final = 0x3FFF
_OPCODE_MASK: Final = 0x7800


def respond(names: zone.Zone, packet: bytes, *, is_tcp: bool) -> bytes | None:
    """Return the response to a packet; None if it is not a query."""
    id, bits = int.from_bytes(packet[:2]), int.from_bytes(packet[2:4])
    if len(packet) < _HEADER_BYTES or bits & flags.QR:
        return None
    try:
        query = dns.message.from_wire(packet, ignore_trailing=True)
    except (DNSException, ValueError):
        error = dns.message.Message(id)
        error.flags = flags.Flag(flags.QR | bits & _OPCODE_MASK | Rcode.FORMERR)
        return error.to_wire()
    code, records = _look_up(names, query)
    response = dns.message.make_response(query, pad=0)
    response.set_rcode(code)
    if any(question.name.is_subdomain(zone.DOMAIN) for question in query.question):
        response.flags |= flags.AA
    if code not in (Rcode.NOERROR, Rcode.NXDOMAIN):
        del response.question[1:]
        return response.to_wire()
    size = MESSAGE_BYTES_MAX if is_tcp else min(max(query.payload, PLAIN_BYTES), MESSAGE_BYTES_MAX)
    return _encode(response, islice(records, PLAIN_RECORDS if size == PLAIN_BYTES else None), size)


def _look_up(names: zone.Zone, query: dns.message.Message) -> zone.Answer:
    if query.opcode() != opcode.QUERY:
        return Rcode.NOTIMP, ()
    if len(query.question) != 1:
        return Rcode.FORMERR, ()
    if query.edns > 0:
        return Rcode.BADVERS, ()
    (question,) = query.question
    if question.rdclass not in (rdataclass.IN, rdataclass.ANY):
        return Rcode.SERVFAIL, ()
    return names.look_up(question.name, question.rdtype)


def _encode(response: dns.message.Message, records: Iterable[zone.Record], size: int) -> bytes:
    (question,) = response.question
    has_edns = response.edns >= 0
    out = Renderer(response.id, response.flags, size)
    out.reserve(_EDNS_BYTES * has_edns)
    out.add_question(question.name, question.rdtype, question.rdclass)
    with contextlib.suppress(TooBig):  # The record that does not fit is left out.
        glue = _add_answers(out, question.name, records)
        if not out.counts[ANSWER]:
            out.add_rrset(AUTHORITY, rrset.from_rdata(zone.DOMAIN, 0, zone.AUTHORITY))
        for target, address in glue.items():
            out.add_rrset(ADDITIONAL, rrset.from_rdata(target, 0, address))
    out.release_reserved()
    if has_edns:
        out.add_edns(0, 0, response.payload)
    out.write_header()
    return bytes(out.get_wire())


def _add_answers(out: Renderer, name: Name, records: Iterable[zone.Record]) -> dict[Name, Rdata]:
    """Add records while there is space for their targets' addresses too, and return those."""
    glue: dict[Name, Rdata] = {}
    glue_bytes = 0
    for record, address in records:
        encoded = record.to_generic()  # RFC 2782 forbids compressing the target.
        target = record.target if isinstance(record, SRV) else None
        if address is not None and target not in glue:
            glue_bytes += _RECORD_OVERHEAD_BYTES + len(address.to_digestable())
        end = out.output.tell() + _RECORD_OVERHEAD_BYTES + len(encoded.data)
        if end + glue_bytes > out.max_size:
            break
        out.add_rrset(ANSWER, rrset.from_rdata(name, 0, encoded))
        if target is not None and address is not None:
            glue[target] = address
            if end <= _POINTER_MAX:
                out.compress[target] = end - len(target.to_digestable())
    return glue
