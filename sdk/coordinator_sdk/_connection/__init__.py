"""The connection to the cluster: `connection` does the I/O, `protocol_state` keeps the state.

A URL is not a member. It may be a load balancer, so the client judges each connection by its own
greeting. A URL that was learned from the cluster may be unreachable, so it is tried beside the
given ones.

States
------

*Connecting* (`ProtocolState.greeted` is false)
    Calls wait, and leases are suspended. `reconnect` tries the standby, and then the endpoints. The
    first greeting leads to *serving*, or to *leaderless* if its member has no leader.
*Serving* (`ProtocolState.is_registered`)
    All calls are sent. A broken socket, a silent member (`heartbeat`) or a failed renewal leads to
    *connecting*. A slow call does not: a member that has stalled reports that it has no leader.
*Leaderless* (`LeaderSearch.since`)
    Reads are sent, and changes wait. Finding another member with a leader leads to *moving*. If
    this member finds one, a registered client is *serving* again, and any other is *moving*.
*Forgotten* (`ProtocolState.is_forgotten`)
    The cluster has dropped its record of the client. New changes wait. Once those in flight are
    answered, the client is *moving*, because only a greeting registers it.
*Moving* (`ClusterConnection._is_moving`)
    The client drops its connection on purpose, and is then *connecting* at a chosen endpoint.
    Before a move that only spreads the load, `Standby.holds_calls` lets the calls in flight finish.
*Closing* and *closed* (`LoopBound.closing`, `LoopBound.closed`)
    The client ends its sessions, and then fails all calls. Any state can lead here.

Failover time budget
--------------------

Times count from the sending of the last acknowledged renewal, for the default TTL of 10 s. The
lease is trusted for 9 s (`renewal.margin`). In the table, the member fails at 3.3 s, when the next
renewal is sent. If it fails while that renewal is in flight, the time left shrinks accordingly.

=========================  ========================================  =======  =========
The member                 The client notices                        At       Time left
=========================  ========================================  =======  =========
is killed                  a closed socket                           3.3 s    5.7 s
is frozen                  no answer in 0.5 s, then none to a ping   6.3 s    2.7 s
is frozen, via a balancer  the same, until `renewal.FAILOVER_SHARE`  5.1 s    3.9 s
is cut off from its peers  its notice, after two election timeouts   5.3 s    3.7 s
answers only pings         no answer to a renewal for half the TTL   8.3 s    0.7 s
is cut off with a leader   its notice, at the next poll for votes    6.0 s    3.0 s
=========================  ========================================  =======  =========

The time left must cover a greeting and a renewal, which both need the leader, and a handshake
unless there is a standby. Each stalled attempt costs a quarter of the time left, and at least
`reconnect.PATIENCE_SECONDS_MIN`. A member answers pings by itself, so distance between members is
not mistaken for silence. tests/sdk/connection/test_random_faults.py tests the budget.

A client can notice a frozen member after about a second, through a report on its standby, or while
it is too new for one, by comparing members during a call (`heartbeat`).

A member that is cut off in only one direction notices that one to two seconds later. Between
distant members, the default TTL may then be too short; docs/guarantees.md has the TTLs to use.
"""
