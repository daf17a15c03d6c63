"""Service instances as records of DNS, in the form in which SkyDNS keeps them in etcd. Pure.

A name server that reads its zones from etcd looks for ``orders.svc.example`` below the key
``/skydns/example/svc/orders/``. An instance has a record there of where it is, and one of what it
tells of itself: below its name, and at that very name, where CoreDNS up to 1.9.1 looks for text.
Each has its own ``ttl`` and no lease, whose id some take for seconds.
"""

from __future__ import annotations

import re
import shlex
from functools import lru_cache

# The C constructor itself: hashlib.blake2b is this very object, re-exported.
from hashlib import blake2b
from typing import TYPE_CHECKING, Any, Final

import msgspec

from coordinator.domains.services import model
from coordinator.domains.services.networks import is_ip
from coordinator.wire import systemkey
from coordinator_sdk.protocol.kv import Event, EventType, KeyValue, prefix_end

if TYPE_CHECKING:
    from collections.abc import Iterable

    from coordinator_sdk.protocol.services import Instance

TTL_SECONDS: Final = 5
"""How long an answer may be kept: about as long as it takes to notice that an instance is gone."""
TEXT_BYTES_MAX: Final = 1000
"""Larger answers don't fit into a packet."""
REMEMBERED: Final = 10_000
"""Instances whose records are kept for the next question."""
ROOT: Final = "/skydns"
"""Where SkyDNS, and CoreDNS unless told otherwise, look for records."""
_WHERE, _WHAT, _OLD_WHAT = b"/host", b"/text", b""
"""What follows the name of an instance in the keys of its records."""
_LABEL: Final = re.compile(r"[a-z0-9_](?:[a-z0-9_-]{0,61}[a-z0-9_])?")
_MADE: Final = re.compile(r"(?:\A|-)[0-9a-f]{10}\Z")
"""Ends the names of instances whose id can't be one: see `label_of`."""
_HOST_NAME: Final = re.compile(r"(?:[A-Za-z0-9_](?:[A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?(?:\.|\Z))+")
_WITH_PORT: Final = re.compile(r"([^:\[\]]+|\[[^\[\]]+\]):([0-9]{1,5})")
_encode = msgspec.json.Encoder().encode


class Zone:
    """A domain below which the services of a namespace have names.

    Attributes:
        prefix: What the keys of its records begin with.
        end: The end of their range.
        instances: The range of the instances that they are made of.
    """

    def __init__(self, domain: str, namespace: str) -> None:
        self.prefix = "/".join((ROOT, *reversed(domain.split(".")), "")).encode()
        self.end = prefix_end(self.prefix)
        self.instances = model.instances(namespace)
        self._namespace = namespace

    def instances_for(self, key: bytes, end: bytes | None) -> tuple[bytes, bytes]:
        """Give the range of the instances that can have records in a range of keys.

        Args:
            key: Where it begins.
            end: Where it ends; None if there is no end.
        """
        if end == key + b"\0" and b"/" not in key[len(self.prefix) :]:
            return b"", b""  # No record has such a key.
        service, slash, rest = key.removeprefix(self.prefix).partition(b"/")
        if not (slash and key.startswith(self.prefix)):
            return self.instances
        if end is None or end > prefix_end(self.prefix + service + b"/"):
            return self.instances
        name = service.decode("latin-1")
        if not _LABEL.fullmatch(name):
            return b"", b""
        instance, slash, _ = rest.partition(b"/")
        below = self.prefix + service + b"/" + instance + b"/"
        is_of_one = end == key + b"\0" or (slash and end <= prefix_end(below))
        label = instance.decode("latin-1")
        if is_of_one and _LABEL.fullmatch(label) and not _MADE.search(label):
            return model.instances(self._namespace, name, label)
        return model.instances(self._namespace, name)

    def records(self, stored: KeyValue) -> list[KeyValue]:
        """Give the records of a stored instance; none if it takes no traffic or has no name.

        They have the revisions of what they are made of.
        """
        place, values = _shown(stored.value)
        revisions = (stored.create_revision, stored.mod_revision, stored.version)
        return [
            KeyValue(self.prefix + place + end, *revisions, value=value) for end, value in values
        ]

    def changes(self, event: Event) -> list[Event]:
        """Give what a change of a stored instance does to its records."""
        stored, before = event.kv, event.prev_kv
        was = {} if before is None else _by_key(self.records(before))
        now = _by_key(self.records(stored)) if event.type == EventType.PUT else {}
        gone: Iterable[bytes] = was.keys() - now.keys()
        if before is None and stored.version != 1:
            # What it was is compacted, so any of its records may have been there.
            service, instance = systemkey.unpack(stored.key)[-2:]
            place = self.prefix + _place(str(service), str(instance))
            gone = {place + end for end in (_OLD_WHAT, _WHERE, _WHAT)} - now.keys()
        revision = stored.mod_revision
        return [
            *(Event(EventType.PUT, record, was.get(key)) for key, record in now.items()),
            *(
                Event(EventType.DELETE, KeyValue(key, 0, revision), was.get(key))
                for key in sorted(gone)
            ),
        ]


def _place(service: str, instance: str) -> bytes:
    return f"{service}/{label_of(instance)}".encode()


@lru_cache(maxsize=REMEMBERED)
def _shown(value: bytes) -> tuple[bytes, tuple[tuple[bytes, bytes], ...]]:
    """Give the name of a stored instance within a zone, and its records: ends of keys, and values.

    Name servers ask for the same ones again and again.
    """
    instance = model.decode_instance(value)
    is_named = _LABEL.fullmatch(instance.service) is not None
    if not is_named or instance.status not in model.DEFAULT_STATUSES or not instance.weight:
        return b"", ()
    text = {"text": _text_of(instance)}
    records = ((_OLD_WHAT, text), (_WHERE, _where(instance)), (_WHAT, text))
    encoded = tuple(
        (end, _encode(record | {"ttl": TTL_SECONDS})) for end, record in records if record
    )
    return _place(instance.service, instance.instance), encoded


def _by_key(records: list[KeyValue]) -> dict[bytes, KeyValue]:
    return {record.key: record for record in records}


def label_of(instance: str) -> str:
    """Give the name of an instance in DNS: its id, if that can be one.

    What DNS does not have becomes a hyphen, and digits follow that tell it from others.
    """
    if _LABEL.fullmatch(instance):
        return instance
    readable = re.sub(r"[^a-z0-9]+", "-", instance.lower())[:40].strip("-")
    digits = blake2b(instance.encode("utf-8", "surrogatepass"), digest_size=5).hexdigest()
    return f"{readable}-{digits}" if readable else digits


def _where(instance: Instance) -> dict[str, Any]:
    """Give host, port and weight; nothing if the address is no host, but a URL or a path."""
    host, port = instance.address, instance.port
    if not port and (match := _WITH_PORT.fullmatch(host)) and int(match[2]) < 1 << 16:
        host, port = match[1], int(match[2])
    host = host.removeprefix("[").removesuffix("]")
    place: dict[str, Any] = {"host": host, "port": port, "weight": instance.weight}
    if is_ip(host) and "%" not in host:
        # SRV records have a name as their target: that of the key, or of the instance above it.
        return place | {"targetstrip": 1}
    return place if _is_name(host) else {}


def _is_name(host: str) -> bool:
    """Tell whether this is the name of a host, and not a URL or something like an address."""
    is_name = len(host) <= 253 and _HOST_NAME.fullmatch(host) is not None
    return is_name and not host.removesuffix(".").rpartition(".")[2].isdigit()


def _text_of(instance: Instance) -> str:
    """Give id, version, zone, tags and metadata as ``NAME=VALUE``, quoted as in a shell."""
    facts = [
        ("instance", instance.instance),
        ("version", instance.version),
        ("zone", instance.zone),
        ("tags", ",".join(instance.tags)),
        *instance.metadata.items(),
    ]
    pairs: list[str] = []
    left = TEXT_BYTES_MAX
    for name, value in facts:
        # In the text of a record a backslash says something of what follows it.
        pair = shlex.quote(f"{name}={value}").replace("\\", "\\\\")
        size = len(pair.encode("utf-8", "surrogatepass")) + 1
        if value and size <= left:
            pairs.append(pair)
            left -= size
    return " ".join(pairs)
