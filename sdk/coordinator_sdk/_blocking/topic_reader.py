"""The synchronous form of a reader whose patterns change."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from ..protocol.topics import TopicMessage
from ..topics import _reader
from .streams import SyncReceives
from .wrappers import Attribute, arguments_of, bind_call, blocking, documented_like

if TYPE_CHECKING:
    from ..protocol.topics import TopicGap


@documented_like(_reader.TopicReader)
class TopicReader(SyncReceives[TopicMessage]):
    """See `coordinator_sdk.topics.TopicReader`."""

    patterns = Attribute(list[str])
    checkpoints = Attribute(dict[str, dict[str, Any]])
    stands_still = Attribute(bool)
    closed = Attribute(bool)
    remove = blocking(_reader.TopicReader.remove, must_finish=True)

    @property
    def gaps(self) -> list[TopicGap]:
        """The most recent gaps that were skipped, with ``on_gap="continue"``."""
        return list(self._read("gaps"))

    @arguments_of(_reader.TopicReader.add)
    @documented_like(_reader.TopicReader.add)
    def add(self, *args: Any, **options: Any) -> Any:
        """See the asynchronous method."""
        add = bind_call(_reader.TopicReader.add, self, args, options)
        self._factory = None  # A forked child would get an empty reader, and wait forever.
        self._portal.run(add)

    def _keep_undelivered(self, item: TopicMessage) -> None:
        """Return a message to its pattern, so that `remove` and `checkpoints` account for it."""
        self._inner._put_back(item)
