"""The state machine, which applies committed entries to the state. Pure.

**Applying an entry.** `machine.Machine.apply` looks for a stored outcome of the same request id,
checks the caller's permission and the quota, and then runs the command. An entry yields one
revision if it changed a key, and none otherwise. A large entry is applied in slices of a few
milliseconds. Nobody sees it half done, because reads in between are answered from history.

Puts, publishes, grants, releases and registrations, which are most of what busy clients send, are
applied in batches by `batches.apply_batch`, in any mix of types and clients, and watches get one
item for the whole batch. A `DomainCommand` declares whether its command can be part of a batch.

**Expiry.** The state measures no time. The leader measures leases and timers with its monotonic
clock (`coordinator.replica.expiry.deadlines`), and proposes an entry for what is due. A lease's
expiry, `commands.apply_lease_expire`, is tagged with that leader's term. It deletes the lease's
keys in one revision and calls the domains for their records (`machine.Machine.end_lease_hooks`),
which is how a lock passes to its next waiter. Only a few expiries are in flight at a time, so that
other writes continue, and a new leader restarts the TTL of every lease. A renewal is not an entry:
the leader answers it once a quorum has confirmed, after the request arrived, that it still leads.

**Two releases in one cluster.** Each member publishes the newest format of commands that it knows
(`coordinator.wire.command.MemberPublish`). The lowest of these is the cluster's format
(`formats.raised`), from the same entry on at every member. Commands choose their behaviour by it
(``txn.format``), and `formats.refusal` rejects a command that some member does not know. A format
below `coordinator.wire.command.LOWEST` is only replayed. The rules for changing a command are in
``docs/contributing/changing-commands.md``.
"""
