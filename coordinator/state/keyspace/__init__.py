"""The revisioned keyspace: keys, leases, history and watches.

Pure: no clock, no I/O, no randomness, no threads; time, ids and limits arrive as arguments. Its
semantics are those of etcd v3: every entry that changes a key makes one revision, old revisions
stay readable until they are compacted, and watches see every change in order.

Keys lie in two *spaces*, user and system. The *published* state is that of the last commit. The
*tail* is the recent history that is in memory. ``sub`` is a change's position within its revision.

- `Keyspace` holds the published state; `Keyspace.begin` opens the `Transaction` of one log entry.
- `check.check` rejects an operation that can never succeed, before it is proposed.
- `WatchHub` delivers committed changes to watchers, and calls the `listeners` of single keys.
- `Loader` rebuilds a keyspace from the state database.

The replica passes the changes of each revision to `WatchHub.publish`, which finds the watches by
key and prefix, and encodes the changes once for all of them. A client that does not read, or has
used up its credit, is moved to catch-up, which continues from the client's own position, from
memory or from the state database. The client gets every event once and in order, or an error if
that history is compacted.

Some keys are not stored but derived from records when they are read, such as the DNS names of
services for etcd's clients. The hub makes their events in the revision of their cause.
"""
