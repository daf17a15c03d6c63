"""What a request declares: its answer, whether it may be sent twice, the items of its stream.

Pure. The SDK, the server and the dashboard all read these declarations. A request derives from one
of four base classes and names its answer, in quotes if that is defined further down::

    class LockGet(RepeatableRequest["LockInfo"], tag="locks.get"): ...
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import cache
from importlib import import_module
from typing import Any, ClassVar, Final, ForwardRef, Generic, TypeVar, get_args, get_origin

import msgspec
from msgspec import Raw, Struct

AnswerT = TypeVar("AnswerT")
ItemT = TypeVar("ItemT")

OVERLOOKED: Final = 1
"""For `fields_since`: a newer field that needs no format, as older members may safely ignore it."""


class _LazyDecoder:
    """A descriptor that builds a request's decoder on first use, and caches it on the class."""

    def __init__(self, find: Callable[..., Any]) -> None:
        self._find = find

    def __set_name__(self, owner: type[Any], name: str) -> None:
        self._name = name

    def __get__(self, request: object, kind: type[Any]) -> Any:
        answer = self._find(kind)
        decode = (
            staticmethod(_nothing) if answer is None else msgspec.msgpack.Decoder(answer).decode
        )
        setattr(kind, self._name, decode)
        return getattr(kind, self._name)


def _nothing(raw: Raw) -> None:
    """Decode an empty answer."""


def answer_of(kind: type[BaseRequest[Any]]) -> Any:
    """Return the struct that answers a request; None if the answer is empty."""
    return None if issubclass(kind, StreamRequest) else _type_argument(kind)


def items_of(kind: type[BaseRequest[Any]]) -> tuple[type[Struct], ...]:
    """Return the item types of a request's stream; empty if it opens no stream."""
    if not issubclass(kind, StreamRequest):
        return ()
    item = _type_argument(kind)
    return get_args(item) or (item,)


@cache
def _type_argument(kind: type[Any]) -> Any:
    """Return the type in the brackets of a request's base class."""
    for base in kind.__orig_bases__:
        if get_origin(base) in (ChangeRequest, PassingRequest, RepeatableRequest, StreamRequest):
            (named,) = get_args(base)
            if isinstance(named, ForwardRef):
                named = getattr(import_module(kind.__module__), named.__forward_arg__)
            return None if named is type(None) else named
    raise TypeError(
        f"{kind.__name__}: must derive from one request base class and specify its response type"
    )


class BaseRequest(Struct, Generic[AnswerT], array_like=True):
    """A request of any kind.

    Attributes:
        is_change: Whether it must be applied at most once. A client resends such a request only
            under its old id, and only to a cluster that still knows the client.
        fields_since: Its trailing fields, added in format 3 or later: name → the cluster format
            from which the field may be used, or `OVERLOOKED`.
        later_fields: The number of those fields. They are left out when a retry is compared with
            the original, because members that do not know them must reach the same result.
        decode_answer: Decodes its answer.
    """

    is_change: ClassVar[bool] = True
    fields_since: ClassVar[Mapping[str, int]] = {}
    later_fields: ClassVar[int] = 0
    decode_answer: ClassVar[Any] = _LazyDecoder(answer_of)

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        cls.later_fields = len(cls.fields_since)


class ChangeRequest(BaseRequest[AnswerT]):
    """A request that becomes a command in the replicated log; it is applied at most once."""


class RepeatableRequest(BaseRequest[AnswerT]):
    """A request that a client may resend freely: a read, or an idempotent operation."""

    is_change: ClassVar[bool] = False


class PassingRequest(BaseRequest[AnswerT]):
    """A request that bypasses the log: a client sends it once, and never retries it."""

    is_change: ClassVar[bool] = False


class StreamRequest(RepeatableRequest[None], Generic[ItemT]):
    """A request that opens a stream of items.

    Attributes:
        decode_item: Decodes one item.
    """

    decode_item: ClassVar[Any] = _LazyDecoder(_type_argument)


def tagged_requests(kind: type[BaseRequest[Any]] = BaseRequest) -> Iterator[type[BaseRequest[Any]]]:
    """Yield every request type that a client may send, from the modules imported so far."""
    for request in kind.__subclasses__():
        if request.__struct_config__.tag is not None:
            yield request
        yield from tagged_requests(request)
