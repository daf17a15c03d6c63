"""Signals and requests: messages that pass through topics without being stored.

Signals bypass the log. `exchange` delivers a signal to the local listeners, and sends all signals
of one turn of the event loop to the other members over the existing links
(`coordinator.node.peers.relay`). On a congested link, the log has priority.

A request uses the same links, but goes to one member after another until one of them has a server
for it (`requests`).
"""
