"""The operations on locks, which are fair and fenced.

The queue that grants a lock and hands it over to the next waiter is shared with elections and
semaphores; it is in `coordinator.state.grants`.
"""
