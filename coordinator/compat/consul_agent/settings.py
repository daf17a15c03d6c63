"""The settings of an agent."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

from coordinator.compat.consul_agent.address import HostAddress


@dataclass(frozen=True)
class Settings:
    """What the command line says, with its defaults resolved.

    Attributes:
        data_dir: The directory of the registrations and of the copy of the catalog.
        host: The loopback address to listen on.
        port: The port to listen on.
        endpoints: URLs of members; empty for the SDK's default.
        node: The name of this host, unique in the namespace.
        advertise: The address of this host, and of services that register without one.
        datacenter: The name of the only datacenter.
        namespace: The namespace of the services.
        session_ttl: Seconds for which the host's instances outlast the agent.
        spread: The endpoints over which agents spread out, as for the SDK's client.
        config_dirs: The directories of service definition files.
        dns_address: The loopback address and the port of the DNS server; None for no server.
    """

    data_dir: str
    host: str
    port: int
    endpoints: tuple[str, ...]
    node: str
    advertise: HostAddress
    datacenter: str
    namespace: str
    session_ttl: float
    spread: Literal["given", "all", "none"]
    config_dirs: tuple[str, ...] = ()
    dns_address: tuple[str, int] | None = None
