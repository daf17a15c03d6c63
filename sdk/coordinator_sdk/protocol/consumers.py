"""Consumer groups: workers that share the messages of topics.

A message is with one member of a group at a time. What a member takes together is a *batch*: it
hangs on the member's session, and its token proves that it is still the member's.
"""

from __future__ import annotations

from msgspec import Struct

from .kv import Delete, Id, Put
from .requests import ChangeRequest, RepeatableRequest, StreamRequest
from .tickets import ChangeResult, ListGrants, Named, ReadGrant
from .topics import EARLIEST, TopicGap, TopicMessage, TopicPublish

TAKE_MAX = 100
"""Messages of one batch."""
EFFECTS_MAX = 100
"""Writes that one message can bring with it."""


class ConsumerGroupSet(Named, ChangeRequest["ConsumerGroupSetResult"], tag="consumers.set"):
    """Make a consumer group, or change how it works.

    ``start`` is ``earliest``, ``latest`` or ``time`` (messages published from ``since_ms`` on, in
    Unix milliseconds), and counts for a new group. A message that is given
    back or not acknowledged in time comes again, until it has been begun ``tries`` times; then it
    is a dead letter. Messages with the same value of the header ``ordered_by`` are handled one
    after the other, in the order in which they were published.

    With ``headers``, the group has only messages that have all of these. With ``hold``, retention
    leaves what the group has still to handle: what would push that out is not published.

    What is None stays as the group has it, and so does an empty pattern. A new group needs a
    pattern; unless told otherwise it has 30 seconds, 5 tries and nothing else.
    """

    pattern: str = ""
    start: str = EARLIEST
    ack_within_ms: int | None = None
    tries: int | None = None
    ordered_by: str | None = None
    since_ms: int = 0
    headers: dict[str, str] | None = None
    hold: bool | None = None


class ConsumerGroupRemove(Named, ChangeRequest["ConsumerGroupResult"], tag="consumers.remove"):
    """Remove a consumer group with its positions and dead letters; the messages stay."""


class ConsumerGroupRewind(Named, ChangeRequest["ConsumerGroupResult"], tag="consumers.rewind"):
    """Have a consumer group begin anew, at an earlier or later place of its topics.

    ``start`` and ``since_ms`` are those of `ConsumerGroupSet`. What members have counts no more.
    """

    start: str = EARLIEST
    since_ms: int = 0


class MessageTake(Named, ChangeRequest["MessagesTaken"], tag="consumers.take"):
    """Take the next messages of a group: those that come again, then new ones.

    ``topics`` tells where there are new ones, as `ConsumerGroupFollow` does. The member begins with
    the first ``begin`` of them at once.
    """

    session: Id
    limit: int = 1
    topics: list[str] = []
    begin: int = 0


class GivenBack(Struct, array_like=True):
    """A message that its member could not handle.

    Attributes:
        number: Its number in the batch.
        reason: Why; people read it beside a dead letter.
        delay_ms: When it may come again, at the earliest.
        is_dead: Whether it is a dead letter, however often it was tried.
        is_unused: Whether the member has not tried, so that this is no try.
    """

    number: int
    reason: str = ""
    delay_ms: int = 0
    is_dead: bool = False
    is_unused: bool = False


class MessageSettle(Named, ChangeRequest["ConsumerGroupResult"], tag="consumers.settle"):
    """Tell what has become of messages of a batch, by their numbers in it.

    Each such request gives the rest of the batch its full time again.
    """

    session: Id
    token: int
    begun: list[int] = []
    done: list[int] = []
    back: list[GivenBack] = []


class MessageComplete(Named, ChangeRequest["ConsumerGroupResult"], tag="consumers.complete"):
    """Acknowledge a message together with writes, in one revision; all of it counts, or nothing."""

    session: Id
    token: int
    number: int
    puts: list[Put] = []
    deletes: list[Delete] = []
    publishes: list[TopicPublish] = []


class ConsumerGroupGet(ReadGrant, RepeatableRequest["ConsumerGroupInfo"], tag="consumers.get"):
    """Read one consumer group."""


class ConsumerGroupList(
    ListGrants, RepeatableRequest["ConsumerGroupListResult"], tag="consumers.list"
):
    """List consumer groups."""


class ConsumerPositionList(
    Named, RepeatableRequest["ConsumerPositionListResult"], tag="consumers.positions"
):
    """List how far a group has come with each topic that it has messages of."""

    serializable: bool = False
    max_staleness_ms: int = 0
    limit: int = 0
    page: str = ""


class ConsumerGroupFollow(Named, StreamRequest["MessagesReady"], tag="consumers.follow"):
    """Tell when a group has messages to take, once for each ``credit``."""

    credit: int = 1


class DeadLetterList(Named, RepeatableRequest["DeadLetterListResult"], tag="consumers.dead"):
    """List the dead letters of a group, the oldest first."""

    serializable: bool = False
    max_staleness_ms: int = 0
    limit: int = 0
    page: str = ""


class DeadLetterReplay(Named, ChangeRequest["DeadLetterResult"], tag="consumers.replay"):
    """Have dead letters handled again; without ``ids`` the oldest hundred."""

    ids: list[str] = []


class DeadLetterDrop(Named, ChangeRequest["DeadLetterResult"], tag="consumers.drop"):
    """Forget dead letters; without ``ids`` the oldest hundred."""

    ids: list[str] = []


class ConsumerGroupResult(ChangeResult):
    """Answer to what changes a group: the revision, and whether it changed anything.

    ``ack_within_ms`` is what the group has by now, whoever has set it; 0 if that does not matter.
    """

    ack_within_ms: int = 0


class ConsumerGroupSetResult(ConsumerGroupResult):
    """Answer to `ConsumerGroupSet`.

    Attributes:
        differences: What the request has changed of a group that there was, in words.
        tries: How often the group has a message begun before it is a dead letter.
    """

    differences: list[str] = []
    tries: int = 0


class DeadLetterResult(Struct, array_like=True):
    """Answer to replaying or dropping: how many there were, and how many are left."""

    revision: int
    count: int
    left: int


class Delivery(Struct, array_like=True):
    """A message as a member of a group gets it.

    Attributes:
        number: Its number in the batch.
        tries: How often it was begun before.
        message: The message; its revision is 0 if retention has just removed it.
    """

    number: int
    tries: int
    message: TopicMessage


class MessagesTaken(Struct, array_like=True):
    """Answer to `MessageTake`.

    Attributes:
        token: Proves that the batch is the taker's; 0 if there was nothing to take.
        deliveries: The messages.
        gaps: Messages that retention removed before the group had handled them.
        has_more: Whether there was more than the limit.
        ack_within_ms: After how long without a sign they go back.
    """

    token: int
    deliveries: list[Delivery] = []
    gaps: list[TopicGap] = []
    has_more: bool = False
    ack_within_ms: int = 0


class MessagesReady(Struct, array_like=True):
    """There are messages to take: new ones of ``topics``, or such that come again."""

    topics: list[str]


class ConsumerGroupInfo(Struct, array_like=True):
    """A consumer group.

    Attributes:
        under_way: Messages that members have taken and not settled.
        members: Sessions that have them.
        waiting: Messages that come again, at once or later.
        dead: Dead letters.
    """

    namespace: str
    name: str
    pattern: str
    start: str
    ack_within_ms: int
    tries: int
    ordered_by: str
    created_ms: int
    under_way: int = 0
    members: int = 0
    waiting: int = 0
    dead: int = 0
    since_ms: int = 0
    headers: dict[str, str] = {}
    hold: bool = False


class ConsumerGroupListResult(Struct, array_like=True):
    """Answer to `ConsumerGroupList`."""

    groups: list[ConsumerGroupInfo]
    next: str = ""


class ConsumerPosition(Struct, array_like=True):
    """How far a group has come with a topic.

    Attributes:
        next_sequence: The first message that nobody of the group has taken.
        behind: How many there are from there on, also of those that the group does not want.
    """

    topic: str
    next_sequence: int
    behind: int


class ConsumerPositionListResult(Struct, array_like=True):
    """Answer to `ConsumerPositionList`."""

    positions: list[ConsumerPosition]
    next: str = ""


class DeadLetter(Struct, array_like=True):
    """A message that nobody of a group could handle."""

    id: str
    topic: str
    sequence: int
    tries: int
    reason: str
    died_ms: int
    published_ms: int
    payload: bytes
    headers: dict[str, str] = {}


class DeadLetterListResult(Struct, array_like=True):
    """Answer to `DeadLetterList`."""

    letters: list[DeadLetter]
    next: str = ""
