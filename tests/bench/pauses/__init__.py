"""Measures how long a load at a documented limit delays a client that holds a lock."""
