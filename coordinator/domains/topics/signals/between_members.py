"""The messages between members for signals and requests; none goes through the log.

Wire format: a list of MessagePack arrays in the order of the fields, which are only ever appended.
"""

from __future__ import annotations

from typing import Final

import msgspec
from msgspec import Struct

from coordinator_sdk.protocol.signals import TopicSignal


class Presence(Struct, array_like=True, tag=0):
    """Announces that the sender takes signals and requests; answered unless it is an answer."""

    is_answer: bool = False


class PassedSignals(Struct, array_like=True, tag=1):
    """Signals that clients of the sender have sent, in their order."""

    namespace: str
    signals: list[TopicSignal]


class PassedRequest(Struct, array_like=True, tag=2):
    """A request for a server at the receiver; its caller waits for ``timeout_ms`` more."""

    number: int
    namespace: str
    topic: str
    payload: bytes
    headers: dict[str, str]
    timeout_ms: int


class Declined(Struct, array_like=True, tag=3):
    """The sender has no server for a request: none serves its topic, or all are busy."""

    number: int
    is_busy: bool


class Answered(Struct, array_like=True, tag=4):
    """The outcome of a request; see `TopicReply`."""

    number: int
    namespace: str
    topic: str
    payload: bytes
    headers: dict[str, str]
    error: str
    is_unused: bool


class Abandoned(Struct, array_like=True, tag=5):
    """The server that had a request has gone without answering."""

    number: int


Passed = Presence | PassedSignals | PassedRequest | Declined | Answered | Abandoned

encode: Final = msgspec.msgpack.Encoder().encode
decode: Final = msgspec.msgpack.Decoder(list[Passed]).decode
