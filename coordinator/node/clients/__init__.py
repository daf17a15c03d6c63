"""What a node keeps for its clients: fresh reads, long reads, watches, and who is connected.

A linearizable read (`coordinator.node.node.Node.read`) asks the engine for a read index: a position
in the log after everything that was acknowledged before the read. Once the log is applied up to
that position, the local state is read. A serializable read is answered at once, unless the state is
older than the caller accepts (`freshness`).

A read of more than a few thousand records runs in slices, one per turn of the event loop (`turns`),
so that it does not delay other requests. It still sees a single revision, because
`coordinator.state.keyspace.pinned.PinnedSpace` keeps the versions that are overwritten meanwhile.
An operation that is declared as a `ListQuery` always reads this way.

A connection with many requests starts them a share at a time (`shares`). A background pass over all
connections or changes pauses whenever it has spent its `time_budget`.
"""
