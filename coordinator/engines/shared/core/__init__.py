"""Replication over a log that another system keeps, without a leader. Pure.

The path of a batch:

1. `sequencer.SharedSequencer` has the same interface as Raft. Everything that is pending goes into
   one batch: commands, lease renewals, and messages to other replicas (`outgoing.BatchMaker`).
2. The batch is appended under a unique name, with retries (`appending.BatchAppender`). If an append
   gets no answer, reading the log shows whether it was written.
3. Every replica reads the log, and decides from the log alone which records take effect
   (`validation.BatchValidator`). It skips duplicates, records that arrive too late, and the expiry
   of a lease that was renewed meanwhile.
4. Renewals are in the log, so every replica times the leases (`clocks.SharedClock`). One replica is
   on duty: it does whatever needs a single actor, until it falls silent
   (`liveness.ReplicaLiveness`).
5. A linearizable read asks for the end of the log, in one request for all pending reads
   (`progress.EndQuery`).
"""
