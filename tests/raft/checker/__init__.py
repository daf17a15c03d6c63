"""Searches for schedules in which Raft cores break the peer protocol's safety rules."""
