"""Malformed and excessive input over raw sockets."""
