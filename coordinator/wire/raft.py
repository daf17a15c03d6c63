"""The messages between the members of a Raft group, and the entries of their log.

docs/contributing/peer-protocol.md specifies their meaning. The types, their numbers and their
fields come from etcd-io/raft; see NOTICE. Terms and indexes count from 1, and zero means "none".
Member ids are positive and fit in 63 bits. A struct is never changed once it has been handed over.

Wire format: MessagePack arrays, in the order of the fields. Fields are only ever appended. A
*reserved* field is always empty, and only keeps its position.
"""

from enum import IntEnum
from typing import Annotated, Any, Final

import msgspec

INT63_MAX: Final = (1 << 63) - 1
"""Largest id, term, index or revision: what fits in a signed 64-bit integer everywhere else."""

Uint63 = Annotated[int, msgspec.Meta(ge=0, le=INT63_MAX)]
"""A non-negative 63-bit integer; checked when decoding, not when building."""

TRANSFER_CONTEXT: Final = b"CampaignTransfer"
"""The context of a request for votes that the leader itself has asked for."""


class EntryType(IntEnum):
    """What the payload of a log entry is."""

    NORMAL = 0
    """A command of the state machine; empty for the entry a new leader appends."""
    CONF_CHANGE_V2 = 2
    """A `ConfChangeV2`."""


class MessageType(IntEnum):
    """What members send each other. The numbers in the gaps are never sent."""

    MSG_APP = 3
    """Leader to follower: entries after (log_term, index), and the commit index."""
    MSG_APP_RESP = 4
    """Answer to MSG_APP and MSG_SNAP; `reject_hint` says where to look next."""
    MSG_VOTE = 5
    MSG_VOTE_RESP = 6
    MSG_SNAP = 7
    """Leader to follower: replace the log by this snapshot."""
    MSG_HEARTBEAT = 8
    MSG_HEARTBEAT_RESP = 9
    MSG_TRANSFER_LEADER = 13
    """Follower to leader: hand over to the member in `from_`."""
    MSG_TIMEOUT_NOW = 14
    """Leader to its chosen successor: campaign now."""
    MSG_READ_INDEX = 15
    MSG_READ_INDEX_RESP = 16
    MSG_PRE_VOTE = 17
    MSG_PRE_VOTE_RESP = 18


class Entry(msgspec.Struct, array_like=True, gc=False):
    """One position of the log."""

    term: Uint63 = 0
    """Term of the leader that created the entry; kept when a later leader copies it."""
    index: Uint63 = 0
    """Position in the log, from 1, without gaps."""
    type: EntryType = EntryType.NORMAL
    data: bytes = b""


class HardState(msgspec.Struct, array_like=True, gc=False):
    """What a member must not forget (Raft thesis §3.8)."""

    term: Uint63 = 0
    vote: Uint63 = 0
    """Whom this member voted for in `term`; 0 for nobody."""
    commit: Uint63 = 0
    """Highest index known to be committed. May lag behind; never ahead of the log."""


class ConfState(msgspec.Struct, array_like=True, gc=False):
    """The members at some index, in ascending order. The last three fields are reserved."""

    voters: tuple[Uint63, ...] = ()
    learners: tuple[Uint63, ...] = ()
    voters_outgoing: tuple[Uint63, ...] = ()
    learners_next: tuple[Uint63, ...] = ()
    auto_leave: bool = False


class SnapshotMetadata(msgspec.Struct, array_like=True, gc=False):
    """Where in the log a snapshot stands."""

    conf_state: ConfState = msgspec.field(default_factory=ConfState)
    index: Uint63 = 0
    """Last index the snapshot contains; 0 means "no snapshot"."""
    term: Uint63 = 0


class Snapshot(msgspec.Struct, array_like=True, gc=False):
    """A prefix of the log, replaced by the state it produced. The state travels separately."""

    data: bytes = b""
    """Reserved."""
    metadata: SnapshotMetadata = msgspec.field(default_factory=SnapshotMetadata)


class Message(msgspec.Struct, array_like=True, gc=False):
    """A message from one member to another. Unused fields stay at zero."""

    type: MessageType
    to: Uint63 = 0
    from_: Uint63 = 0
    term: Uint63 = 0
    """Term of the sender; the next term in a pre-vote, and 0 in MSG_READ_INDEX."""
    log_term: Uint63 = 0
    """Term of the entry at `index`: in MSG_APP the entry before `entries`, in a vote the
    candidate's last one."""
    index: Uint63 = 0
    entries: list[Entry] = []
    commit: Uint63 = 0
    vote: Uint63 = 0
    """Reserved."""
    snapshot: Snapshot | None = None
    reject: bool = False
    reject_hint: Uint63 = 0
    """In a rejected MSG_APP_RESP: the highest index at which the logs may still match."""
    context: bytes = b""
    """In a heartbeat and its answer, the round of reads; in MSG_VOTE, `TRANSFER_CONTEXT`."""
    responses: tuple[Any, ...] = ()
    """Reserved."""


class ConfChangeType(IntEnum):
    """What happens to one member."""

    ADD_NODE = 0
    """Add a voter, or promote a learner."""
    REMOVE_NODE = 1
    ADD_LEARNER_NODE = 3


class ConfChangeSingle(msgspec.Struct, array_like=True, gc=False):
    """The change of one member."""

    type: ConfChangeType = ConfChangeType.ADD_NODE
    node_id: Uint63 = 0


class ConfChangeV2(msgspec.Struct, array_like=True, gc=False):
    """The payload of an entry that changes the membership."""

    transition: int = 0
    """Reserved."""
    changes: tuple[ConfChangeSingle, ...] = ()
    """Exactly one change."""
    context: bytes = b""
    """The command that asks for the change."""


encode_message: Final = msgspec.msgpack.Encoder().encode
decode_message: Final = msgspec.msgpack.Decoder(Message).decode
"""Raises ``msgspec.DecodeError`` for anything but a message, or a field that is out of range."""

encode_conf_change: Final = msgspec.msgpack.Encoder().encode
decode_conf_change: Final = msgspec.msgpack.Decoder(ConfChangeV2).decode
