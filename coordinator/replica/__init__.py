"""One member without I/O: the consensus core and the replicated state machine.

Nothing here reads a clock, a disk or a socket: time is an argument, and effects are returned as
values. `coordinator.replica.replica` says what the caller must do with them.
"""
