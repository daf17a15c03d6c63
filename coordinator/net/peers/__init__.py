"""The network between members: links that carry frames in order, and streams for snapshots.

May import `config`, `metrics` and everything below them, but not `storage`. The content of a frame
is opaque here; only the node interprets it.
"""
