"""Signals and requests: messages that pass through topics without being stored."""
