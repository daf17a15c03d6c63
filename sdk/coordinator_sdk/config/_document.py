"""How configuration documents are stored in keys.

The document is plain JSON under its own key, readable by any etcd client. A second key, which
exists only when needed, holds the reason for the change and the trial version. One range covers
these two keys and the archive of recent versions.

Pure.

Writing directly to the document's key does not affect a trial. A reason that exceeds the quota is
omitted. Listing documents requires permission to read the entire prefix.
"""

from __future__ import annotations

from contextlib import suppress
from hashlib import sha256
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import msgspec

from ..errors import InvalidRequest
from ..files import text_of
from ..protocol.codec import DECODE_ERRORS
from ..protocol.kv import KeyValue
from ..protocol.namespaces import CONFIG_ROOT, folder_name

if TYPE_CHECKING:
    from collections.abc import Iterable

_CHANGE_SUFFIX: Final = "#change"
_KEPT_SUFFIX: Final = "#kept"
_END_SUFFIX: Final = "$"
"""The character after ``#``, which ends the range of a document."""
_FORBIDDEN_IN_NAMES: Final = ' !"#'
"""With these, a longer name would sort into the range of a shorter one."""


class ConfigVersion(msgspec.Struct):
    """One version of a configuration document, as returned by `Configuration.get` and others.

    Attributes:
        name: Its name.
        revision: The revision that wrote it.
        value: The document for all instances, as plain JSON values.
        trial: The document that some instances get instead; None if there is no trial.
        share: Percentage of the instances that get the trial.
        instances: Names of further instances that get the trial.
        reason: Why it was changed.
        error: Why the stored value is not a document; empty if it is one.
        user: Who changed it; set by `Configuration.history`, if the client may see that.
        origin: The address that the change came from.
        changed_ms: Unix time of the change in milliseconds; 0 if it is not known.
    """

    name: str
    revision: int = 0
    value: dict[str, Any] = {}
    trial: dict[str, Any] | None = None
    share: float = 0
    instances: list[str] = []
    reason: str = ""
    error: str = ""
    user: str = ""
    origin: str = ""
    changed_ms: int = 0

    def __repr__(self) -> str:
        return f"<ConfigVersion {self.name!r} of revision {self.revision}>"

    @property
    def on_trial(self) -> str:
        """A human-readable description of the instances that get the trial."""
        share = [f"{self.share:g} %"] if self.share else []
        return " and ".join([*share, *([", ".join(self.instances)] if self.instances else [])])

    def has_trial(self, instance: str) -> bool:
        """Return whether an instance gets the trial.

        An instance that is in a share is in every larger share, too.
        """
        digest = sha256(f"{self.name}\0{instance}".encode()).digest()
        is_in_share = int.from_bytes(digest[:8], "big") * 100 < self.share * 2**64
        return self.trial is not None and (is_in_share or instance in self.instances)


class _Change(msgspec.Struct, omit_defaults=True):
    """The contents of a document's change key."""

    reason: str = ""
    trial: dict[str, Any] | None = None
    share: int | float = 0
    instances: list[str] = []


class DocumentKeys(NamedTuple):
    """The keys of a document: its own, and its change key.

    Attributes:
        kept: The key of the last valid version; it exists only in local copies.
    """

    name: str
    document: bytes
    change: bytes
    kept: bytes

    @property
    def range(self) -> tuple[bytes, bytes]:
        """The bounds of the range with both keys and the archive."""
        return self.document, self.document + _END_SUFFIX.encode()

    def read(self, records: Iterable[KeyValue]) -> ConfigVersion | None:
        """Decode the records of the two keys; None if there is no document.

        A value that is not a JSON object yields a version with an ``error``.
        """
        by_key = {record.key: record for record in records}
        document, change_record = by_key.get(self.document), by_key.get(self.change)
        if document is None:
            return None
        version = ConfigVersion(self.name, document.mod_revision)
        try:
            version.value = msgspec.json.decode(text_of(document.value), type=dict[str, Any])
        except DECODE_ERRORS:
            version.error = "is not a JSON object"
        # A change key that is older than the document is left over from a deleted one.
        if change_record is not None and change_record.mod_revision >= document.create_revision:
            change = _Change()
            with suppress(*DECODE_ERRORS):
                change = msgspec.json.decode(change_record.value, type=_Change)
            version.trial, version.share = change.trial, change.share
            version.instances = change.instances
            if change_record.mod_revision >= document.mod_revision:
                version.revision, version.reason = change_record.mod_revision, change.reason
        return version

    def keep(self, revision: int, document: dict[str, Any], cluster: int) -> KeyValue:
        """Build the record of the last valid version, for the copy on disk.

        Its unused ``lease`` field holds the id of the last cluster that had the document; that is 0
        if a release before 0.13.0 wrote the record.
        """
        value = msgspec.json.encode(document)
        return KeyValue(self.kept, revision, revision, value=value, lease=cluster)

    def read_kept(self, record: KeyValue) -> ConfigVersion:
        """Decode a record built by `keep`."""
        return ConfigVersion(self.name, record.mod_revision, msgspec.json.decode(record.value))


def folder_of(namespace: str) -> str:
    """Return the key prefix of a namespace's documents, which ends with its second slash."""
    return CONFIG_ROOT + folder_name(namespace)


def keys_of(namespace: str, name: Any) -> DocumentKeys:
    """Return the keys of a document.

    Raises:
        InvalidRequest: The name is invalid.
    """
    if not one_line(name, "name") or any(letter in name for letter in _FORBIDDEN_IN_NAMES):
        raise InvalidRequest(
            f"name: expected a name without spaces, '!', '\"' or '#', got {name!r}", field="name"
        )
    key = (folder_of(namespace) + name).encode()
    return DocumentKeys(name, key, key + _CHANGE_SUFFIX.encode(), key + _KEPT_SUFFIX.encode())


def documents_of(namespace: str, records: Iterable[KeyValue]) -> list[ConfigVersion]:
    """Decode the documents among the records of a namespace, in their order."""
    folder, by_key = folder_of(namespace).encode(), {record.key: record for record in records}
    versions = []
    for key in by_key:
        with suppress(UnicodeDecodeError, InvalidRequest):  # Skip keys that are not documents.
            keys = keys_of(namespace, key.removeprefix(folder).decode())
            both = [by_key[each] for each in (keys.document, keys.change) if each in by_key]
            if version := keys.read(both):
                versions.append(version)
    return versions


def body_of(version: ConfigVersion) -> bytes:
    """Encode the value of the document's own key."""
    return msgspec.json.encode(version.value)


def change_of(version: ConfigVersion) -> bytes:
    """Encode the value of the change key; empty if that key is not needed."""
    change = _Change(version.reason, version.trial, version.share, version.instances)
    return b"" if change == _Change() else msgspec.json.encode(change)


def is_same(one: object, other: object) -> bool:
    """Return whether two JSON values are stored alike; ``==`` confuses 1, 1.0 and True."""
    return msgspec.json.encode(one) == msgspec.json.encode(other)


def changed_fields(before: dict[str, Any], after: dict[str, Any]) -> list[str]:
    """Return the names of the fields in which two documents differ."""
    return sorted(
        name
        for name in before.keys() | after.keys()
        if name not in before or name not in after or not is_same(before[name], after[name])
    )


def one_line(value: Any, field: str) -> str:
    """Return ``value`` if it is a single line of printable text.

    Raises:
        InvalidRequest: It is not.
    """
    if not isinstance(value, str) or not value.isprintable():
        raise InvalidRequest(f"{field}: expected one line of text, got {value!r}", field=field)
    return value
