"""How many items the lists and maps of a request may have, so that every check names one limit."""

from __future__ import annotations

from typing import Any, Final

from coordinator_sdk.protocol import auth, consumers, limits, services, signals
from coordinator_sdk.protocol.publishing import MessageDraft
from coordinator_sdk.protocol.topics import TopicPublish

LIST_MAX: Final = 1024
MAP_MAX: Final = 256
POSITIONS_MAX: Final = 65_536
"""Entries in the map ``after``: the topics that one subscription may resume from."""
TAGS_MAX: Final = 64
METADATA_MAX: Final = 64
INCARNATIONS_MAX: Final = 64
CERTIFICATE_NAMES_MAX: Final = 64
HEADERS_MAX: Final = 64
PROBE_HEADERS_MAX: Final = 16
INSTANCES_MAX: Final = 100
"""The instances in one history of a service."""

_LABELS: Final = {"tags": TAGS_MAX, "metadata": METADATA_MAX}
_SIGNALS: Final = (signals.SignalSend, signals.TopicRequest, signals.TopicReply)
_LOWER_LIMITS: Final[dict[type[Any], dict[str, int]]] = {
    services.ServiceRegister: _LABELS | {"incarnation": INCARNATIONS_MAX},
    services.ServiceDiscover: _LABELS,
    services.ServiceHistory: {"instances": INSTANCES_MAX},
    services.ProbeOptions: {"headers": PROBE_HEADERS_MAX},
    auth.UserAdd: {"certificate_names": CERTIFICATE_NAMES_MAX},
    auth.UserSetCertificates: {"certificate_names": CERTIFICATE_NAMES_MAX},
    limits.LimitTake: {"ended": limits.ENDED_MAX},
    consumers.MessageTake: {"topics": consumers.TOPICS_PER_TAKE},
    consumers.DeadLetterReplay: {"ids": consumers.LETTERS_MAX},
    consumers.DeadLetterDrop: {"ids": consumers.LETTERS_MAX},
    consumers.MessageSettle: dict.fromkeys(("extend", "at_once", "together"), consumers.TAKE_MAX),
    consumers.MessageComplete: {"extend": consumers.TAKE_MAX},
    **{kind: {"headers": HEADERS_MAX} for kind in (TopicPublish, MessageDraft, *_SIGNALS)},
}


def list_limit(kind: type[Any], field: str) -> int:
    """Return how many items the list in a struct's field may have."""
    return _LOWER_LIMITS.get(kind, {}).get(field, LIST_MAX)


def map_limit(kind: type[Any], field: str) -> int:
    """Return how many entries the map in a struct's field may have."""
    return _LOWER_LIMITS.get(kind, {}).get(field, POSITIONS_MAX if field == "after" else MAP_MAX)
