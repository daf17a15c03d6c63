"""Service instances as DNS records, in the form in which SkyDNS keeps them in etcd. Pure.

A name server that reads its zones from etcd looks for ``orders.svc.example`` below the key
``/skydns/example/svc/orders/``. There an instance has a host record and a text record below its
name, and the text record again at the name itself, where CoreDNS up to 1.9.1 looks for it. Each has
its own ``ttl`` and no lease, as some name servers read a lease id as seconds.

The host record is repeated below ``_tcp/_SERVICE/`` and ``_tag/SERVICE/TAG/``. These lie outside
the service's own key, because a name server answers with everything below a name, and would list an
instance once for each of its tags.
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
"""How long an answer may be cached: about the time it takes to notice that an instance is gone."""
TEXT_BYTES_MAX: Final = 1000
"""Larger answers don't fit into a packet."""
CACHED_MAX: Final = 10_000
"""Most instances whose records are cached."""
ROOT: Final = "/skydns"
"""Where SkyDNS, and CoreDNS unless told otherwise, look for records."""
_HOST, _TEXT, _OLD_TEXT = b"/host", b"/text", b""
"""The suffixes of the keys of an instance's records."""
_TCP, _TAG = "_tcp", "_tag"
"""The labels below which instances have further names; no service has them in DNS."""
_LABEL: Final = re.compile(r"[a-z0-9_](?:[a-z0-9_-]{0,61}[a-z0-9_])?")
_GENERATED: Final = re.compile(r"(?:\A|-)[0-9a-f]{10}\Z")
"""Matches the end of a label that `label_of` generated for an id that is no valid label."""
_HOST_NAME: Final = re.compile(r"(?:[A-Za-z0-9_](?:[A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?(?:\.|\Z))+")
_WITH_PORT: Final = re.compile(r"([^:\[\]]+|\[[^\[\]]+\]):([0-9]{1,5})")
_encode = msgspec.json.Encoder().encode


class Zone:
    """A domain below which the services of a namespace have names.

    Attributes:
        prefix: The prefix of the keys of its DNS records.
        end: The end of their range.
        instances: The range of the instances that the records are derived from.
    """

    def __init__(self, domain: str, namespace: str) -> None:
        self.prefix = "/".join((ROOT, *reversed(domain.split(".")), "")).encode()
        self.end = prefix_end(self.prefix)
        self.instances = model.instances(namespace)
        self._namespace = namespace

    def instances_for(self, key: bytes, end: bytes | None) -> tuple[bytes, bytes]:
        """Return the range of the instances that can have records in a range of keys.

        Args:
            key: The start of the range.
            end: Its end; None if it is unbounded.
        """
        if end == key + b"\0" and b"/" not in key[len(self.prefix) :]:
            return b"", b""  # No record has such a key.
        service, slash, rest = key.removeprefix(self.prefix).partition(b"/")
        if not (slash and key.startswith(self.prefix)):
            return self.instances
        if end is None or end > prefix_end(self.prefix + service + b"/"):
            return self.instances
        name = service.decode("latin-1")
        if name in (_TCP, _TAG):
            return self._instances_below(name, rest, key, end)
        if not _LABEL.fullmatch(name):
            return b"", b""
        instance, slash, _ = rest.partition(b"/")
        below = self.prefix + service + b"/" + instance + b"/"
        is_one_instance = end == key + b"\0" or (slash and end <= prefix_end(below))
        label = instance.decode("latin-1")
        if is_one_instance and _LABEL.fullmatch(label) and not _GENERATED.search(label):
            return model.instances(self._namespace, name, label)
        return model.instances(self._namespace, name)

    def _instances_below(
        self, branch: str, rest: bytes, key: bytes, end: bytes
    ) -> tuple[bytes, bytes]:
        """Do as `instances_for`, for a range that starts at ``rest`` within a branch."""
        label, slash, _ = rest.partition(b"/")
        if not slash:
            return (b"", b"") if end == key + b"\0" else self.instances
        if end > prefix_end(key.removesuffix(rest) + label + b"/"):
            return self.instances
        name = label.decode("latin-1").removeprefix("_" if branch == _TCP else "")
        return model.instances(self._namespace, name) if _LABEL.fullmatch(name) else (b"", b"")

    def records(self, stored: KeyValue) -> list[KeyValue]:
        """Return the DNS records of an instance; they have the revisions of its record.

        It has none if it takes no traffic, or if its service's name is not a valid label.
        """
        revisions = (stored.create_revision, stored.mod_revision, stored.version)
        return [
            KeyValue(self.prefix + path, *revisions, value=value)
            for path, value in _encoded_records(stored.value)
        ]

    def changes(self, event: Event) -> list[Event]:
        """Translate an event of an instance into the events of its DNS records."""
        stored, before = event.kv, event.prev_kv
        old = {} if before is None else _by_key(self.records(before))
        new = _by_key(self.records(stored)) if event.type == EventType.PUT else {}
        gone: Iterable[bytes] = old.keys() - new.keys()
        if before is None and stored.version != 1:
            # The previous value is compacted, so any of its records may have existed. Those of
            # its former tags can't be named any more.
            service, instance = systemkey.unpack(stored.key)[-2:]
            path = self.prefix + _path_of(str(service), str(instance))
            aliases = _aliases_of(str(service), str(instance), ())
            possible = {path + end for end in (_OLD_TEXT, _HOST, _TEXT)}
            gone = (possible | {self.prefix + alias for alias in aliases}) - new.keys()
        revision = stored.mod_revision
        return [
            *(Event(EventType.PUT, record, old.get(key)) for key, record in new.items()),
            *(
                Event(EventType.DELETE, KeyValue(key, 0, revision), old.get(key))
                for key in sorted(gone)
            ),
        ]


def _path_of(service: str, instance: str) -> bytes:
    return f"{service}/{label_of(instance)}".encode()


def _aliases_of(service: str, instance: str, tags: Iterable[str]) -> list[bytes]:
    """Return the further paths of an instance's host record."""
    labels = sorted({tag.lower() for tag in tags if tag.isascii()})
    names = [f"{_TAG}/{service}/{label}" for label in labels if _LABEL.fullmatch(label)]
    if _LABEL.fullmatch(f"_{service}"):
        names.append(f"{_TCP}/_{service}")
    return [_path_of(name, instance) + _HOST for name in names]


@lru_cache(maxsize=CACHED_MAX)
def _encoded_records(value: bytes) -> tuple[tuple[bytes, bytes], ...]:
    """Return an instance's records, as pairs of a path within a zone and a value.

    Cached, as name servers ask for the same instances again and again.
    """
    instance = model.decode_instance(value)
    service = instance.service
    is_valid_label = _LABEL.fullmatch(service) is not None and service not in (_TCP, _TAG)
    if not is_valid_label or not instance._receives_traffic():
        return ()
    text = {"text": _text_of(instance)}
    records = ((_OLD_TEXT, text), (_HOST, _host_record(instance)), (_TEXT, text))
    path = _path_of(service, instance.instance)
    encoded = {
        path + end: _encode(record | {"ttl": TTL_SECONDS}) for end, record in records if record
    }
    if host := encoded.get(path + _HOST):
        encoded |= dict.fromkeys(_aliases_of(service, instance.instance, instance.tags), host)
    return tuple(encoded.items())


def _by_key(records: list[KeyValue]) -> dict[bytes, KeyValue]:
    return {record.key: record for record in records}


def label_of(instance: str) -> str:
    """Return the DNS label of an instance: its id, if that is a valid label.

    Otherwise invalid characters become hyphens, and a hash is appended to keep it unique.
    """
    if _LABEL.fullmatch(instance):
        return instance
    readable = re.sub(r"[^a-z0-9]+", "-", instance.lower())[:40].strip("-")
    digits = blake2b(instance.encode("utf-8", "surrogatepass"), digest_size=5).hexdigest()
    return f"{readable}-{digits}" if readable else digits


def _host_record(instance: Instance) -> dict[str, Any]:
    """Return host, port and weight; empty if the address is not a host, but a URL or a path."""
    host, port = instance.address, instance.port
    if not port and (match := _WITH_PORT.fullmatch(host)) and int(match[2]) < 1 << 16:
        host, port = match[1], int(match[2])
    host = host.removeprefix("[").removesuffix("]")
    record: dict[str, Any] = {"host": host, "port": port, "weight": instance.weight}
    if is_ip(host) and "%" not in host:
        # An SRV target must be a name: ``targetstrip`` drops ``host`` and leaves the instance's.
        return record | {"targetstrip": 1}
    return record if _is_host_name(host) else {}


def _is_host_name(host: str) -> bool:
    """Return whether this is a host name, and not a URL or a malformed IP address."""
    is_name = len(host) <= 253 and _HOST_NAME.fullmatch(host) is not None
    return is_name and not host.removesuffix(".").rpartition(".")[2].isdigit()


def _text_of(instance: Instance) -> str:
    """Return id, version, zone, tags and metadata as ``NAME=VALUE``, quoted as in a shell."""
    fields = [
        ("instance", instance.instance),
        ("version", instance.version),
        ("zone", instance.zone),
        ("tags", ",".join(instance.tags)),
        *instance.metadata.items(),
    ]
    pairs: list[str] = []
    left = TEXT_BYTES_MAX
    for name, value in fields:
        # In a text record, a backslash is an escape character.
        pair = shlex.quote(f"{name}={value}").replace("\\", "\\\\")
        size = len(pair.encode("utf-8", "surrogatepass")) + 1
        if value and size <= left:
            pairs.append(pair)
            left -= size
    return " ".join(pairs)
