"""The limits for clients: sizes, counts and timeouts."""

from __future__ import annotations

import resource
from dataclasses import dataclass

from coordinator.config import Config


@dataclass(frozen=True, slots=True)
class Limits:
    """The limits of one client and of all together. Sizes in bytes, times in seconds.

    Attributes:
        request_bytes: One request, as MessagePack.
        txn_ops: Operations in one transaction, and compares in one.
        connections: Open connections of all clients.
        connections_reserve: Additional connections for clients on this machine.
        connections_per_address: Open connections of one address that is not this machine.
        connections_for_root: Additional connections for root, while authentication is on.
        handshakes: Pending handshakes, which do not count as connections yet.
        refusals: Refused connections that are kept open briefly, so that the client can read the
            error.
        connections_per_user: Open connections of one authenticated user.
        in_flight: Unanswered requests of one connection; further ones wait.
        streams_per_connection: Watches, subscriptions and the like of one connection.
        streams: Streams of all connections.
        streams_reserve: Additional streams for root; without authentication, for clients on this
            machine.
        streams_per_user: Streams of one user; without authentication, of one remote address.
        http_streams: Streams over plain HTTP, of all users.
        http_streams_reserve: The reserve above that limit; see `streams_reserve`.
        http_streams_per_user: HTTP streams of one user; see `streams_per_user`.
        leases: Leases, sessions included, of all users.
        leases_reserve: The reserve above that limit; see `streams_reserve`.
        leases_per_user: Leases of one user.
        records_per_user: Records attached to one user's sessions: grants, waiters and instances.
        output_bytes: Unread output of one client; above it, the client is disconnected.
        unfinished_bytes: Partly received requests of all clients.
        large_change_bytes: Large changes in flight, of all clients; above it, their senders are
            paused.
        visitor_stream_bytes: The memory that the streams of all visitors keep for their requests.
            Their replays share a quarter as much in addition.
        visitor_stream_bytes_per_user: The same for one visitor, whose replays get as much again.
        visitor_buffer_bytes: Unserved input and unread output of all untrusted callers.
        visitor_buffer_bytes_per_user: The same for one user, or one connection without a login.
        fragments: Fragments of one WebSocket message.
        control_frames: WebSocket pings and pongs between two of our own pings.
        ping_s: Interval of our pings.
        silence_s: A connection that is silent for this long is closed.
        greeting_s: How long a WebSocket may take to greet.
        header_s: How long an HTTP request's headers may take.
        body_s: How long an HTTP request's body may take.
        keep_alive_s: How long an HTTP connection may idle between requests.
        header_bytes: Size of an HTTP request's headers.
        headers: Number of an HTTP request's headers.
    """

    request_bytes: int = 1_572_864
    txn_ops: int = 128
    connections: int = 10_000
    connections_reserve: int = 16
    connections_for_root: int = 16
    connections_per_address: int = 5_000
    handshakes: int = 1024
    refusals: int = 256
    connections_per_user: int = 5_000
    in_flight: int = 1024
    streams_per_connection: int = 10_000
    streams: int = 200_000
    streams_reserve: int = 1000
    streams_per_user: int = 100_000
    http_streams: int = 1000
    http_streams_reserve: int = 16
    http_streams_per_user: int = 500
    leases: int = 1_000_000
    leases_reserve: int = 1000
    leases_per_user: int = 500_000
    records_per_user: int = 1_000_000
    output_bytes: int = 67_108_864
    unfinished_bytes: int = 12_582_912
    large_change_bytes: int = 8_388_608
    visitor_stream_bytes: int = 268_435_456
    visitor_stream_bytes_per_user: int = 33_554_432
    visitor_buffer_bytes: int = 134_217_728
    visitor_buffer_bytes_per_user: int = 33_554_432
    fragments: int = 1024
    control_frames: int = 128
    ping_s: float = 10.0
    silence_s: float = 30.0
    greeting_s: float = 10.0
    header_s: float = 10.0
    body_s: float = 30.0
    keep_alive_s: float = 75.0
    header_bytes: int = 32_768
    headers: int = 100

    @property
    def message_bytes(self) -> int:
        """The largest WebSocket message in MessagePack: a request and its envelope."""
        return self.request_bytes + 65_536

    @property
    def text_bytes(self) -> int:
        """The largest body or message in which bytes are base64."""
        return self.request_bytes * 4 // 3 + 65_536


def limits_of(config: Config) -> Limits:
    """Build the limits from the configuration and the open-file limit of the process.

    Pending handshakes may use 1/16 of the file descriptors, up to 1,024. Connections that are being
    rejected may use 1/32, up to 256.
    """
    files, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    if files == resource.RLIM_INFINITY:
        files = 1 << 20
    buffer_bytes = max(Limits().visitor_buffer_bytes_per_user, 8 * config.max_request_bytes)
    return Limits(
        request_bytes=config.max_request_bytes,
        txn_ops=config.max_txn_ops,
        connections=config.max_connections,
        connections_per_address=config.max_connections_per_address,
        connections_per_user=config.max_connections_per_user or max(1, config.max_connections // 2),
        in_flight=config.max_in_flight,
        handshakes=min(1024, max(16, files // 16)),
        refusals=min(256, max(8, files // 32)),
        streams_per_connection=config.max_streams_per_connection,
        streams=config.max_streams,
        streams_per_user=config.max_streams_per_user,
        leases=config.max_leases,
        leases_per_user=config.max_leases_per_user or max(1, config.max_leases // 2),
        records_per_user=config.max_session_records_per_user,
        output_bytes=config.max_unread_bytes,
        # A few requests of the maximum size must always fit.
        unfinished_bytes=max(config.max_unfinished_bytes, 4 * config.max_request_bytes),
        visitor_buffer_bytes=4 * buffer_bytes,
        visitor_buffer_bytes_per_user=buffer_bytes,
        ping_s=config.ping_interval / 1000,
        silence_s=config.silence_timeout / 1000,
        header_s=config.header_timeout / 1000,
        body_s=config.body_timeout / 1000,
        keep_alive_s=config.keep_alive_timeout / 1000,
    )
