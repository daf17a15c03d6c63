"""The node's side of a shared log: the I/O around the pure `coordinator.engines.shared.core`.

1. `boot.boot_replica` loads the newest state available: that of the data directory, which is only
   a cache, or the snapshot in the log.
2. `driver.LogDriver` follows the log from there, and performs the appends and queries that the core
   requests.
3. Signals, status requests and state comparisons travel between replicas as messages in the log,
   which do not change the state (`links.LogLinks`).
4. One replica periodically writes a snapshot, and trims the log before the previous one
   (`snapshots.SnapshotWriter`). A replica that has fallen further behind loads the snapshot.

A backup moves a cluster between engines: `restore.restore_log` writes its state into an empty log
as the first snapshot.
"""
