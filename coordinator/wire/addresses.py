"""The text form of an instance's address, which searches and filters match. Pure."""


def with_port(address: str, port: int) -> str:
    """Return ``address:port``, with an IPv6 address in brackets; port 0 is left out."""
    host = f"[{address}]" if ":" in address else address
    return f"{host}:{port}" if port else host
