"""Expiry of leases, sessions and timers: the leader measures time and proposes what is due. Pure.

Every member then applies that command in `coordinator.state.machine`, like any other.
"""
