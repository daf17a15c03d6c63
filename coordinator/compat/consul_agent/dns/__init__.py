"""Consul's DNS interface.

`names` parses names, `zone` finds records, `messages` encodes them, and `server` sends them.
"""
