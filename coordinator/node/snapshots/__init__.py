"""Sends, receives and installs snapshots of the state, and restores backups.

A Raft member that lags behind the start of the log receives the whole state:

1. The core asks for a snapshot. `transfer.SnapshotSender` flushes the state database, reads it in
   one pinned transaction (`coordinator.storage.stream`), and keeps the later log entries until the
   member has caught up.
2. On that member, `transfer.SnapshotReceiver` writes the rows to a file next to ``state.db``
   (`coordinator.storage.snapshot`), checks the digest, and syncs them. It then builds the state
   machine in slices (`loading`), while the member keeps working.
3. `coordinator.engines.raft.installation` offers the snapshot to the core and records it in the
   log. `replacement` replaces the database, and the replica switches to the new state in a single
   step. Watches keep their positions and catch up from history. If a crash interrupts this, the
   next start completes it.

A backup is the same state as a file (`coordinator.storage.backup`). `restore` starts a new cluster
from it, by the rules of `coordinator.state.machine.restore`. `salvage` makes a backup from the
database of a stopped member.
"""
