"""Parses the values of settings: durations, sizes, numbers, URLs."""

from __future__ import annotations

import ipaddress
import re
from dataclasses import dataclass
from urllib.parse import urlsplit

from coordinator.durations import parse_seconds

HOUR_MS = 3_600_000


def duration_ms(text: str) -> int:
    """Parse a duration such as ``100``, ``100ms``, ``1.5s``, ``5m``, ``1h30m`` or ``7d``, in ms.

    Raises:
        ValueError: The text is invalid.
    """
    if re.fullmatch(r"[0-9]{1,15}", text):
        return int(text)
    if re.match("[^hH]*M(?![sS])", text):
        raise ValueError("M could mean minutes or months: write 6m or 180d")
    seconds = parse_seconds(text.lower())
    return max(round(seconds * 1000), 1) if seconds else 0


def interval_ms(text: str) -> int:
    """Parse a duration that is so long that a bare number would not be meant as milliseconds.

    Raises:
        ValueError: The text is invalid, or has no unit.
    """
    if text.isdigit():
        raise ValueError("needs a unit, as in 90s, 30m or 1h")
    return duration_ms(text)


def size_bytes(text: str) -> int:
    """Parse a size such as ``1048576``, ``512MiB`` or ``2GiB``.

    Raises:
        ValueError: The text is invalid.
    """
    match = re.fullmatch(r"([0-9]{1,18}) ?(b|kib|mib|gib|tib)?", text.lower())
    if match is None:
        raise ValueError("expected a number of bytes, or a size such as 512MiB or 2GiB")
    power = {None: 0, "b": 0, "kib": 1, "mib": 2, "gib": 3, "tib": 4}[match[2]]
    return int(match[1]) << (10 * power)


def with_unit(number: int, read: object) -> str:
    """Format a duration or size with its unit, such as ``1s`` or ``2GiB``; other numbers as is.

    Args:
        number: The value.
        read: The function that parses the setting, which determines the units.
    """
    for unit, size in _UNITS.get(read, {}).items():
        if number and number % size == 0:
            return f"{number // size}{unit}"
    return str(number)


_TIME_UNITS = {"h": HOUR_MS, "m": 60_000, "s": 1000, "ms": 1}
_UNITS: dict[object, dict[str, int]] = {
    duration_ms: _TIME_UNITS,
    interval_ms: _TIME_UNITS,
    size_bytes: {"GiB": 1 << 30, "MiB": 1 << 20, "KiB": 1 << 10},
}


def count(text: str) -> int:
    """Parse a number that is not negative.

    Raises:
        ValueError: The text is invalid.
    """
    if not re.fullmatch(r"[0-9]{1,18}", text):
        raise ValueError("expected a non-negative whole number")
    return int(text)


def switch(text: str) -> bool:
    """Parse true or false.

    Raises:
        ValueError: It is neither.
    """
    words = {"true": True, "1": True, "yes": True, "false": False, "0": False, "no": False}
    if text.lower() not in words:
        raise ValueError("expected true or false")
    return words[text.lower()]


def flag_text(value: object) -> str:
    """Format the value of a setting as it is written on the command line."""
    if isinstance(value, tuple):
        return ",".join(value)
    return str(value).lower() if isinstance(value, bool) else str(value)


def file_value_text(value: object) -> str | None:
    """Convert a value from a TOML or YAML file to the text of a flag; None for other types."""
    if isinstance(value, list):
        parts = [file_value_text(item) for item in value if not isinstance(item, list)]
        return None if None in parts or len(parts) < len(value) else ",".join(filter(None, parts))
    if isinstance(value, float) and value.is_integer():
        return str(int(value))
    return flag_text(value) if isinstance(value, str | int | float) else None


def names(text: str) -> tuple[str, ...]:
    """Parse a list separated by commas."""
    return tuple(part.strip() for part in text.split(",") if part.strip())


@dataclass(frozen=True, slots=True)
class DnsZone:
    """A DNS domain in which the services of a namespace have names."""

    domain: str
    namespace: str


def dns_zone(text: str) -> DnsZone:
    """Parse a domain such as ``svc.example``, or ``dev.example=NAMESPACE``.

    Raises:
        ValueError: The text is invalid.
    """
    domain, _, namespace = text.partition("=")
    domain = domain.strip().lower().removesuffix(".")
    label = r"[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?"
    if len(domain) > 190 or not re.fullmatch(rf"{label}(\.{label})*", domain):
        raise ValueError("expected a domain such as svc.example, or dev.example=NAMESPACE")
    return DnsZone(domain, namespace.strip() or "default")


@dataclass(frozen=True, slots=True)
class Address:
    """A parsed listen or advertise URL."""

    scheme: str
    host: str
    port: int

    def __str__(self) -> str:
        """Write it as a URL."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{self.scheme}://{host}:{self.port}"

    @property
    def is_loopback(self) -> bool:
        """Whether only this machine reaches it."""
        if self.host == "localhost":
            return True
        try:
            return ipaddress.ip_address(self.host).is_loopback
        except ValueError:
            return False

    @property
    def is_unspecified(self) -> bool:
        """Whether it is the wildcard address, which can be listened on but not dialled."""
        return self.host in ("0.0.0.0", "::")


def parse_url(url: str) -> Address:
    """Parse a listen or advertise URL.

    Raises:
        ValueError: It is not such a URL.
    """
    rule = "expected http://HOST:PORT or https://HOST:PORT"
    try:
        parts = urlsplit(url)
        port = parts.port
    except ValueError:
        raise ValueError(rule) from None
    if parts.scheme not in ("http", "https") or not parts.hostname or port is None:
        raise ValueError(rule)
    if parts.path not in ("", "/") or parts.query or parts.fragment or "@" in parts.netloc:
        raise ValueError(f"{rule}, without a path, user name or query")
    return Address(parts.scheme, parts.hostname, port)
