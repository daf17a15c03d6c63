"""A domain that no release has: bells, which are rung under ``POST /v1/bells``."""

from __future__ import annotations

from msgspec import Struct

from coordinator.api.domain_api import DomainApi
from coordinator.api.registry import Change
from coordinator.api.route import Route
from coordinator.state.domain import Domain, DomainCommand, DomainTxn
from coordinator.state.permissions.rules import OPEN
from coordinator.wire import systemkey
from coordinator.wire.command import FORMAT
from coordinator_sdk.protocol.requests import ChangeRequest


class Ring(ChangeRequest["RingResult"], tag="bells.ring"):
    """Ring a bell."""

    name: str


class RingResult(Struct, array_like=True):
    """How often it has been rung."""

    rings: int


def ring(txn: DomainTxn, command: Ring) -> RingResult:
    """Count one more."""
    key = systemkey.pack("default", "bells", command.name)
    known = txn.get(key)
    rings = 1 + int(known.value if known is not None else b"0")
    txn.put(key, str(rings).encode())
    return RingResult(rings)


BELLS = Domain("bells", {Ring: DomainCommand(ring, OPEN, since=FORMAT)})
API = DomainApi(BELLS, {Ring: Change(route=Route("POST /bells", "Ring a bell"))})
