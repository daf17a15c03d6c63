"""Detects and handles failures of the leader, of the disk, and of a member's own state.

Members that apply the same log must have the same state, and they check this continuously:

1. The state machine extends a hash chain with the effects of each entry, and keeps the hashes of
   the last few thousand entries (`coordinator.state.machine.hash_chain`).
2. In every second in which something was applied, `comparison` chooses an entry, and the members
   exchange their hashes at that entry, in frames that they send anyway.
   `coordinator.replica.chains` decides which members have the majority's state.
3. A Raft member that differs takes itself out of service (`coordinator.engines.raft.rebuild`). It
   refuses every request, applies nothing more and does not lead, but keeps its log and votes.
4. It receives the state of a healthy member as a snapshot. `Replica.rebuild` switches to that state
   and skips the entries that it already contains.
"""
