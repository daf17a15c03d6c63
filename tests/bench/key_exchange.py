"""Find the key exchange that a TLS client and a server negotiate; it decides a handshake's cost.

Neither gRPC nor Python before 3.15 reports it. But the server names it in its first message, which
is not encrypted (RFC 8446, section 4.2.8).
"""

from __future__ import annotations

import contextlib
import socket
import ssl

HOST = "127.0.0.1"
TIMEOUT_SECONDS = 10.0
KEY_SHARE = 51
GROUPS = {
    0: "unknown",
    23: "P-256",
    24: "P-384",
    25: "P-521",
    29: "X25519",
    30: "X448",
    4587: "SecP256r1MLKEM768",
    4588: "X25519MLKEM768",
    4589: "SecP384r1MLKEM1024",
}
"""By their numbers in IANA's registry of TLS supported groups."""


def name_of(group: float) -> str:
    """Return the name of a group."""
    return GROUPS.get(int(group), f"group {group:g}")


def described(machine: dict[str, object]) -> str:
    """Return a sentence to append to a machine's description, if its key exchange was recorded."""
    name = machine.get("key_exchange")
    return f" The SDK's TLS key exchange was {name}." if name else ""


def python_hello() -> bytes:
    """Return the first message of this interpreter's TLS clients, such as the SDK."""
    outgoing = ssl.MemoryBIO()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    with contextlib.suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="localhost").do_handshake()
    return outgoing.read()


def grpc_hello() -> bytes:
    """Return the first message of grpcio, which brings a TLS library of its own."""
    import grpc  # Only the clients of etcd should load it.

    with socket.create_server((HOST, 0)) as listener:
        listener.settimeout(TIMEOUT_SECONDS)
        target = f"{HOST}:{listener.getsockname()[1]}"
        options = [("grpc.enable_http_proxy", 0)]
        with grpc.secure_channel(target, grpc.ssl_channel_credentials(), options) as channel:
            call = channel.unary_unary("/none/None").future(b"")
            with listener.accept()[0] as connection:
                hello = _record(connection)
            call.cancel()
    return hello


def group_at(port: int, hello: bytes) -> int:
    """Return the group that a local server chooses for a client's first message."""
    with socket.create_connection((HOST, port), TIMEOUT_SECONDS) as connection:
        connection.sendall(hello)
        return _chosen_group(_record(connection))


def group_within_python(server: ssl.SSLContext) -> int:
    """Return the group that a server in this interpreter chooses for `python_hello`."""
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    incoming.write(python_hello())
    with contextlib.suppress(ssl.SSLWantReadError):
        server.wrap_bio(incoming, outgoing, server_side=True).do_handshake()
    return _chosen_group(outgoing.read())


def _record(connection: socket.socket) -> bytes:
    with connection.makefile("rb") as stream:
        header = stream.read(5)
        return header + stream.read(int.from_bytes(header[3:]))


def _chosen_group(record: bytes) -> int:
    """Read a ServerHello or a HelloRetryRequest; return 0 if it is not one of TLS 1.3."""
    session = 5 + 4 + 2 + 32  # after both headers, the version and the random value
    at = session + 1 + record[session] + 2 + 1  # after the cipher suite and the compression
    end = at + 2 + int.from_bytes(record[at : at + 2])
    at += 2
    while at < end:
        if int.from_bytes(record[at : at + 2]) == KEY_SHARE:
            return int.from_bytes(record[at + 4 : at + 6])
        at += 4 + int.from_bytes(record[at + 2 : at + 4])
    return 0
