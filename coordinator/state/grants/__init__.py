"""The queues behind locks, permits and leaderships, and their fencing. Pure.

A grant is a holder record and a queue of waiters, all system keys under their sessions' leases. A
request is granted at once or queued. After a release, an expiry or a forced release, the next
waiter is granted in the same entry and revision. Nobody polls, and the order is that of the log.
`coordinator.api.grants.TicketFollower` notifies the client of its grant, and of the grant's end.

The fencing token is the revision at which the holder record was created. A guarded write carries
it, and `fencing.check_fencing_token` accepts the write only while that record exists.

- `queue` explains the algorithm and its invariants; start there.
- `lock_queue` adds locks that are shared, or taken several at once.
- `permits` adds the permits of a semaphore.
- `deadlocks` refuses a request that would close a cycle of waiters.
- `contention` notes the requests that were not granted, so that stuck locks can be reported.
- `planned_handover` puts a successor at the head of the queue, and asks the holder to leave.
- `requests`, `grant_records` and `grant_views` have what is asked, stored and shown.
"""
