"""Shard workers, and calls that are addressed to an owner or a leader."""
