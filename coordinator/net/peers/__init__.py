"""The network between members: links that carry frames in order, and streams for snapshots.

May import `config`, `metrics` and everything below them, but not `storage`. The content of a frame
is opaque here; only the node interprets it.

Every member dials every other one. It sends on the connection that it dialled, and receives on the
one that the other dialled. `interfaces` is the interface to the node, and `frames` is the format.

1. `outgoing` dials a member's URLs in turn, with growing pauses. The first frame of each side is a
   `PeerHello`. `accepting` checks the hello of an incoming connection, and passes the connection on
   as a link, a snapshot or an inquiry.
2. `network.StreamNetwork.send` is a single write, without a task or a queue. What the operating
   system does not take at once is buffered in the connection, up to a limit, and is lost with it.
3. A connection that stays silent for several pings is closed (`connection`). If the other side
   closed it, `incoming` dials once. A refusal or a new incarnation means that the process has
   ended, so the node need not wait for an election timeout.
4. A snapshot has its own connection, so that heartbeats never wait behind it. `snapshot_out` keeps
   what the receiver has not written yet, and `snapshot_in` keeps what has arrived, so that a broken
   transfer resumes on a new connection.
"""
