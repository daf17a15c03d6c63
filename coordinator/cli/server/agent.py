"""The command ``coordinator agent``."""

from __future__ import annotations

import asyncio
import ipaddress
import logging
import os
import re
import signal
import socket
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from coordinator.cli.server import log_lines
from coordinator.cli.server.open_files import OWN_FILES, raise_limit
from coordinator.cli.server.systemd import Systemd
from coordinator.config import ConfigError

if TYPE_CHECKING:
    import argparse

    from coordinator.compat.consul_agent.address import HostAddress
    from coordinator.compat.consul_agent.settings import Settings

SESSION_TTL_RANGE: Final = (2.0, 3600.0)
logger = logging.getLogger("coordinator")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of the command."""
    for flag, metavar, default, text in (
        ("--data-dir", "DIR", "agent.coordinator", "directory in which registrations are stored"),
        (
            "--endpoints",
            "URLS",
            None,
            "comma-separated member URLs; COORDINATOR_ENDPOINTS by default",
        ),
        ("--listen", "ADDRESS:PORT", "127.0.0.1:8500", "a loopback address to serve on"),
        ("--dns-listen", "ADDRESS:PORT", "", "a loopback address to serve DNS on; off by default"),
        ("--node", "NAME", "", "the unique name of this host; its host name by default"),
        (
            "--advertise",
            "ADDRESS",
            "",
            "this host's address; by default, the one used to reach the cluster",
        ),
        ("--datacenter", "NAME", "dc1", "the datacenter that clients see"),
        ("--namespace", "NAME", None, "the services' namespace; COORDINATOR_NAMESPACE by default"),
        (
            "--session-ttl",
            "SECONDS",
            "30",
            "how long the host's services stay registered after the agent dies",
        ),
    ):
        suffix = f" (default: {default})" if default else ""
        parser.add_argument(flag, metavar=metavar, default=default, help=text + suffix)
    parser.add_argument(
        "--config-dir",
        metavar="DIR",
        action="append",
        default=[],
        help="a directory of Consul's JSON service definitions, reloaded on SIGHUP; repeatable",
    )
    parser.add_argument(
        "--spread",
        choices=("given", "all", "none"),
        default="given",
        help="the endpoints over which agents spread out; all includes those learned from the "
        "cluster, and none keeps the given order (default: given)",
    )


def settings_of(arguments: argparse.Namespace) -> Settings:
    """Validate the flags, and resolve their defaults.

    Raises:
        ConfigError: A flag is invalid.
    """
    from coordinator.api.checks import check_name
    from coordinator.compat.consul_agent.settings import Settings
    from coordinator_sdk.client import endpoints_of, namespace_of
    from coordinator_sdk.credentials import tls_of
    from coordinator_sdk.errors import InvalidRequest

    node = arguments.node or socket.gethostname()
    namespace = namespace_of(os.environ) if arguments.namespace is None else arguments.namespace
    try:
        given = () if arguments.endpoints is None else (arguments.endpoints,)
        endpoints = endpoints_of(given, has_tls=tls_of(os.environ) is not None)
        urls = tuple(endpoint.url for endpoint in endpoints)
        check_name("--node", node)
        check_name("--datacenter", arguments.datacenter)
        check_name("--namespace", namespace)
    except InvalidRequest as error:
        raise ConfigError([str(error)]) from None
    if ":" in node:
        raise ConfigError(
            ["--node: must not contain a colon, which separates the node name from service IDs"]
        )
    if "" in arguments.config_dir:
        raise ConfigError(["--config-dir: must not be empty"])
    dns = arguments.dns_listen
    if dns and not re.fullmatch(r"[\w-]{1,63}", arguments.datacenter, re.ASCII):
        raise ConfigError(["--datacenter: with --dns-listen, it must be a valid DNS label"])
    return Settings(
        arguments.data_dir,
        *_listen_address("--listen", arguments.listen),
        endpoints=urls,
        node=node,
        advertise=_host_address(arguments.advertise, urls),
        datacenter=arguments.datacenter,
        namespace=namespace,
        session_ttl=_session_ttl(arguments.session_ttl),
        spread=arguments.spread,
        config_dirs=tuple(arguments.config_dir),
        dns_address=_listen_address("--dns-listen", dns) if dns else None,
    )


def _listen_address(flag: str, text: str) -> tuple[str, int]:
    try:
        url = urlsplit(f"//{text}")
        host = "127.0.0.1" if url.hostname == "localhost" else url.hostname or ""
        if ipaddress.ip_address(host).is_loopback and url.port:
            return host, url.port
    except ValueError:
        pass
    reason = "every caller acts with the agent's credential"
    raise ConfigError([f"{flag}: expected a loopback address and a port, because {reason}"])


def _session_ttl(text: str) -> float:
    low, high = SESSION_TTL_RANGE
    try:
        if low <= (seconds := float(text.removesuffix("s"))) <= high:
            return seconds
    except ValueError:
        pass
    raise ConfigError([f"--session-ttl: expected {low:g} to {high:g} seconds"])


def _host_address(given: str, urls: tuple[str, ...]) -> HostAddress:
    from coordinator.compat.consul_agent.address import HostAddress, address_facing
    from coordinator_sdk.protocol.services import is_wildcard

    if is_wildcard(given):
        raise ConfigError(["--advertise: must not be a wildcard; omit it to detect the address"])
    if given:
        return HostAddress(given)
    if detected := address_facing(urls):
        return HostAddress(detected, urls)
    raise ConfigError(["--advertise: required because there is no route to any endpoint"])


async def run(settings: Settings, stop: asyncio.Event) -> int:
    """Run the agent until ``stop`` is set, or until SIGUSR1 makes it leave the cluster.

    Returns:
        The exit status.
    """
    reload, leave = asyncio.Event(), asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, reload.set)
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, leave.set)

    from coordinator.compat.consul_agent import program
    from coordinator.compat.consul_agent.errors import CannotStart
    from coordinator.compat.consul_agent.http.server import CONNECTIONS_MAX
    from coordinator_sdk.errors import InvalidRequest

    log_lines.configure("info", "text")
    raise_limit(CONNECTIONS_MAX + OWN_FILES)
    systemd = Systemd(os.environ)

    def announce() -> None:
        status = f"agent {settings.node} serves on {settings.host} port {settings.port}"
        logger.info("%s, and advertises %s", status, settings.advertise.value)
        systemd.notify(READY=1, STATUS=status)

    watchdog = asyncio.create_task(systemd.feed_watchdog())
    try:
        await program.run(settings, program.Commands(stop, leave, reload), announce)
    except (CannotStart, InvalidRequest) as error:
        logger.error("%s", error)
        return 1 if isinstance(error, CannotStart) else 2
    finally:
        watchdog.cancel()
    return 0
