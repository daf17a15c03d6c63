"""The stream that keeps the local copy of a service up to date."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from .._connection.client_stream import ClientStream
from ..protocol import services

if TYPE_CHECKING:
    from msgspec import Raw

    from ..protocol.requests import BaseRequest


class ServiceStream(ClientStream[services.ServiceChange]):
    """The changes of a service's instances after a revision.

    Attributes:
        service: Name of the service.
        next_revision: The first revision not yet received.
    """

    credit = 64

    def __init__(self, namespace: str, service: str, revision: int) -> None:
        super().__init__()
        self._namespace, self.service = namespace, service
        self.next_revision = revision + 1

    def request(self) -> BaseRequest[Any]:
        return services.ServiceWatch(
            self._namespace, self.service, self.next_revision - 1, self.room()
        )

    def deliver(self, raw: Raw) -> None:
        item = services.ServiceWatch.decode_item(raw)
        self.next_revision = max(self.next_revision, item.revision + 1)
        if isinstance(item, services.ServiceChange) and (item.changed or item.removed):
            self.items.append(item)
            self._notify()
