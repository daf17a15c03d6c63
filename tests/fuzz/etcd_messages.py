"""A filled-in example of every request and response of etcd's API."""

from typing import Any

from coordinator.net.grpc.classes import METHODS, Message

KINDS = list(
    dict.fromkeys(kind for call in METHODS.values() for kind in (call.request, call.response))
)


def kind_of(data: bytes) -> type[Message]:
    """Return the message type that the first byte of an input selects."""
    return KINDS[sum(data[:1]) % len(KINDS)]


def filled(message: Message, depth: int = 3) -> Message:
    """Set every field of a message, and of the messages in it."""
    for field in message.DESCRIPTOR.fields:
        if field.message_type is not None:
            if depth:
                part = getattr(message, field.name)
                filled(part.add() if field.is_repeated else part, depth - 1)
            continue
        texts: dict[int, Any] = {field.TYPE_BYTES: b"key", field.TYPE_STRING: "né"}
        value = True if field.type == field.TYPE_BOOL else texts.get(field.type, 1)
        if field.is_repeated:
            getattr(message, field.name).append(value)
        else:
            setattr(message, field.name, value)
    return message
