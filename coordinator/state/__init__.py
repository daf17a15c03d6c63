"""The replicated state: everything that all members agree on. Pure.

Each part imports only from those after it:

- `machine` applies committed entries to all the others.
- `grants` has the queues behind locks, permits and leaderships.
- `growth` defines how far the state may grow.
- `domain` is the interface between the state machine and a feature.
- `permissions` has users, roles, permission rules and the audit log.
- `sessions` has the records of sessions, and `keyspace` has keys, leases, history and watches.
"""
