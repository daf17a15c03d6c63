"""Ways to damage the data directory of a stopped member."""

import os

from coordinator.engines.raft.boot import FIRST_INDEX
from coordinator.storage import record
from coordinator.storage.files import DiskFiles
from coordinator.storage.recovery import recover
from tests.recovery.procedures import set_flag


def segments(member):
    """Return the log's segments, oldest first."""
    return sorted(member.data_dir.glob("log/*.log"))


def has_whole_log(member):
    """Whether the log has its beginning; an initial member that joined late got a snapshot."""
    return recover(DiskFiles(), str(member.data_dir / "log")).contents.boundary_index == FIRST_INDEX


def nothing(member):
    """Leave the directory as the crash left it."""


def _truncate_in_last_record(member, kept_bytes):
    newest = segments(member)[-1]
    os.truncate(newest, newest.read_bytes().rindex(record.MAGIC) + kept_bytes)


def truncate_between_records(member):
    """Cut the newest segment so that it seems to end normally."""
    _truncate_in_last_record(member, 0)


def truncate_in_header(member):
    """Cut the newest segment so that its last write seems torn."""
    _truncate_in_last_record(member, record.HEADER_BYTES // 2)


def empty_segment(member):
    """Cut the newest segment to nothing."""
    os.truncate(segments(member)[-1], 0)


def delete_segment(member):
    """Delete the newest segment."""
    segments(member)[-1].unlink()


def delete_state(member):
    """Delete the state database, but not its write-ahead file."""
    (member.data_dir / "state.db").unlink()


def delete_state_wal(member):
    """Delete the write-ahead file of the state database."""
    (member.data_dir / "state.db-wal").unlink()


def wipe(member):
    """Delete the directory of a member that starts with `new`."""
    member.wipe()


def wipe_with_existing(member):
    """Delete the directory of a member that starts with `existing`."""
    member.wipe()
    set_flag(member, "--initial-cluster-state", "existing")


def wipe_with_auto(member):
    """Delete the directory of a member that starts with `auto`."""
    member.wipe()
    set_flag(member, "--initial-cluster-state", "auto")
