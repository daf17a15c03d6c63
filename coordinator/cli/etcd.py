"""The command ``coordinator-etcd``: a member behind etcd's own command line.

For scripts and test suites that start etcd. It has etcd's flags (with one dash or two), environment
(``ETCD_NAME`` for ``--name``) and readiness log lines. Like etcd by default, it serves every
client that can reach it, and warns about that. Its revisions count from 1, as etcd's do.
"""

from __future__ import annotations

import os
import platform
import re
import sys
import time
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

from coordinator import __version__
from coordinator.cli import terminal
from coordinator.cli.serve import serve
from coordinator.cli.server.etcd_file import read_file
from coordinator.config import ConfigError, resolve
from coordinator.config.rules import RANGES
from coordinator.config.values import names, parse_url
from coordinator.operations.health import ETCD_CLUSTER_VERSION, ETCD_VERSION

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from coordinator.config import Config
    from coordinator.node.node import Node

PROGRAM = "coordinator-etcd"

SAME = frozenset(
    """
    name data-dir snapshot-count heartbeat-interval election-timeout listen-peer-urls
    listen-metrics-urls
    listen-client-urls quota-backend-bytes max-txn-ops max-request-bytes initial-advertise-peer-urls
    initial-cluster initial-cluster-state initial-cluster-token advertise-client-urls discovery
    discovery-token discovery-endpoints discovery-srv discovery-srv-name strict-reconfig-check
    auto-compaction-mode auto-compaction-retention max-learners cert-file key-file trusted-ca-file
    client-cert-auth client-crl-file client-cert-allowed-hostname auto-tls peer-cert-file
    peer-key-file peer-trusted-ca-file peer-client-cert-auth peer-crl-file peer-cert-allowed-cn
    peer-cert-allowed-hostname peer-auto-tls cipher-suites tls-min-version tls-max-version
    self-signed-cert-validity auth-token log-level force-new-cluster enable-v2
    """.split()
)
"""Flags that mean the same here."""

RENAMED = {"host-whitelist": "allowed-hosts", "cors": "allowed-origins"}
"""Flags that have another name here."""

SWITCHES = frozenset(
    """
    initial-election-tick-advance strict-reconfig-check enable-v2 client-cert-auth auto-tls
    peer-client-cert-auth peer-auto-tls enable-pprof force-new-cluster unsafe-no-fsync pre-vote
    debug initial-corrupt-check enable-lease-checkpoint enable-lease-checkpoint-persist
    peer-skip-client-san-verification enable-log-rotation discovery-insecure-transport
    discovery-insecure-skip-tls-verify enable-grpc-gateway socket-reuse-port socket-reuse-address
    memory-mlock enable-distributed-tracing txn-mode-write-with-shared-buffer
    stop-grpc-service-on-defrag compact-hash-check-enabled next-cluster-version-compatible
    """.split()
)
"""Flags that need no value. Like all flags, they may have the prefix `EXPERIMENTAL`."""

EXPERIMENTAL = "experimental-"
"""The prefix that many flags have in older releases of etcd."""

IGNORED = {
    "wal-dir": "the log is stored in the data directory",
    "max-snapshots": "there are no snapshot files",
    "max-wals": "the log is truncated automatically",
    "max-concurrent-streams": "use --max-streams-per-connection to limit streams",
    "initial-election-tick-advance": "the first election timeout is not configurable",
    "pre-vote": "pre-vote is always enabled",
    "bcrypt-cost": "passwords are hashed with scrypt",
    "unsafe-no-fsync": "writes are always synced to disk before they are acknowledged",
    "cors": "each allowed origin must be listed explicitly",
    "feature-gates": "Coordinator has no feature gates",
    "peer-client-cert-file": "members authenticate to each other with --peer-cert-file",
    "peer-client-key-file": "members authenticate to each other with --peer-cert-file",
    "raft-read-timeout": "heartbeats (--heartbeat-interval) detect dead connections",
    "raft-write-timeout": "heartbeats (--heartbeat-interval) detect dead connections",
}
"""Flags that are ignored, each with the reason to log."""

IGNORED_WITHOUT_REASON = frozenset(
    """
    listen-client-http-urls backend-batch-interval backend-batch-limit backend-bbolt-freelist-type
    grpc-keepalive-min-time grpc-keepalive-interval grpc-keepalive-timeout discovery-fallback
    discovery-proxy discovery-dial-timeout discovery-request-timeout discovery-keepalive-time
    discovery-keepalive-timeout discovery-cert discovery-key discovery-cacert discovery-user
    discovery-password metrics logger log-outputs log-output log-package-levels
    log-format log-rotation-config-json proxy
    proxy-failure-wait proxy-refresh-interval proxy-dial-timeout proxy-write-timeout
    proxy-read-timeout v2-deprecation corrupt-check-time compact-hash-check-time enable-v2v3
    distributed-tracing-address distributed-tracing-service-name distributed-tracing-instance-id
    distributed-tracing-sampling-rate client-cert-file client-key-file
    compaction-batch-limit compaction-sleep-interval watch-progress-notify-interval
    warning-apply-duration warning-unary-request-duration downgrade-check-time
    snapshot-catchup-entries bootstrap-defrag-threshold-megabytes
    """.split()
)

OWN = frozenset(("config-file", "auth-token-ttl", "debug"))
"""Flags that are translated to other flags."""

LOG_LEVELS = {"warn": "warning", "dpanic": "error", "panic": "error", "fatal": "error"}
"""Levels of etcd's log that have another name here."""

DEFAULTS = {"auto-compaction-retention": "0", "auth-token": "simple"}
"""etcd's defaults, where they differ from ours."""


class Translation(NamedTuple):
    """The result of translating etcd's flags.

    Attributes:
        flags: The settings of ``coordinator serve``.
        warnings: The flags that were ignored or adjusted, and why.
        problems: Errors that prevent the start.
    """

    flags: dict[str, str]
    warnings: list[str]
    problems: list[str]


def is_known(flag: str) -> bool:
    """Whether etcd has such a flag."""
    groups = (SAME, RENAMED, SWITCHES, IGNORED, IGNORED_WITHOUT_REASON, OWN)
    return any(flag.removeprefix(EXPERIMENTAL) in group for group in groups)


def read_arguments(arguments: Sequence[str]) -> dict[str, str]:
    """Parse a command line by the rules of Go's ``flag`` package.

    Raises:
        ConfigError: An argument is not a flag of etcd, or lacks its value.
    """
    flags: dict[str, str] = {}
    remaining = list(arguments)
    while remaining:
        word = remaining.pop(0)
        if not word.startswith("-") or word in ("-", "--"):
            raise ConfigError([f"{word!r} is not a valid flag"])
        flag, equals, value = word.lstrip("-").partition("=")
        if not is_known(flag):
            raise ConfigError([f"flag provided but not defined: -{flag}"])
        if not equals:
            if flag.removeprefix(EXPERIMENTAL) in SWITCHES:
                value = "true"
            elif not remaining:
                raise ConfigError([f"flag needs an argument: -{flag}"])
            else:
                value = remaining.pop(0)
        flags[flag] = value
    return flags


def translate(arguments: Sequence[str], environment: Mapping[str, str]) -> Translation:
    """Translate etcd's flags and environment to our settings.

    Raises:
        ConfigError: A flag or a key of the file is unknown to etcd.
    """
    etcd_flags = read_arguments(arguments)
    translation = Translation({}, [], [])
    path = etcd_flags.get("config-file") or environment.get("ETCD_CONFIG_FILE", "")
    if path:
        # As in etcd, a file replaces all other flags and the environment.
        etcd_flags = read_file(path)
        if unknown := [flag for flag in etcd_flags if not is_known(flag) or flag == "config-file"]:
            raise ConfigError(
                [f"--config-file {path}: {flag} is not a known setting" for flag in unknown]
            )
        translation.warnings.append(
            "--config-file is given: other flags and the environment are ignored"
        )
    else:
        given = {flag.removeprefix(EXPERIMENTAL) for flag in etcd_flags}
        for name, value in sorted(environment.items()):
            flag = name.removeprefix("ETCD_").lower().replace("_", "-")
            is_given = flag.removeprefix(EXPERIMENTAL) in given  # Possibly under its older name.
            if name.startswith("ETCD_") and value.strip() and is_known(flag) and not is_given:
                etcd_flags[flag] = value.rstrip("\r\n")
    _replace_own(etcd_flags)
    for flag, value in etcd_flags.items():
        bare_flag = flag.removeprefix(EXPERIMENTAL)
        if bare_flag in SAME:
            translation.flags[bare_flag] = _clamped(bare_flag, value, translation.warnings)
        elif bare_flag == "host-whitelist" or (bare_flag in RENAMED and value != "*"):
            translation.flags[RENAMED[bare_flag]] = value
        else:
            reason = IGNORED.get(bare_flag, "it does not apply to Coordinator")
            translation.warnings.append(f"--{flag} is ignored: {reason}")
    _add_defaults(translation)
    return translation


def _replace_own(etcd_flags: dict[str, str]) -> None:
    """Rewrite ``--debug``, ``--log-level`` and ``--auth-token-ttl`` in place to our equivalents."""
    if etcd_flags.pop("debug", "false").lower() in ("true", "1", "t"):
        etcd_flags["log-level"] = "debug"
    if "log-level" in etcd_flags:
        etcd_flags["log-level"] = LOG_LEVELS.get(etcd_flags["log-level"], etcd_flags["log-level"])
    ttl = etcd_flags.pop("auth-token-ttl", "")
    if ttl and etcd_flags.get("auth-token", "simple") == "simple":
        etcd_flags["auth-token"] = f"simple,ttl={ttl}s"


def _clamped(flag: str, value: str, warnings: list[str]) -> str:
    """Clamp a number to our range; the tests of etcd's clients use very small values."""
    least, greatest = RANGES.get(flag.replace("-", "_"), (0, 0))
    if not greatest or not re.fullmatch(r"-?[0-9]{1,30}", value):
        return value
    number = int(value)
    if flag == "quota-backend-bytes" and number <= 0:
        if not number:
            return value  # The default, as with etcd.
        number = greatest  # etcd's way to say that there is no quota.
    nearest = str(min(max(number, least), greatest))
    if number != int(nearest) or int(value) < 0:
        warnings.append(
            f"--{flag} {value} was adjusted to {nearest}: must be from {least} to {greatest}"
        )
    return nearest


def _add_defaults(translation: Translation) -> None:
    flags = translation.flags
    for flag, value in DEFAULTS.items():
        flags[flag] = flags.get(flag) or value
    flags["data-dir"] = flags.get("data-dir") or f"{flags.get('name') or 'default'}.etcd"
    if "listen-client-urls" in flags and "advertise-client-urls" not in flags:
        translation.problems.append(
            "--advertise-client-urls is required when --listen-client-urls is set explicitly"
        )
    if not flags.get("allowed-hosts") and not _is_plain_loopback(flags.get("listen-client-urls")):
        flags["allowed-hosts"] = "*"
    flags["insecure-open"] = "true"
    translation.warnings.append(
        "like etcd, this member accepts any client that can reach it; `coordinator serve` "
        "requires --insecure-open for that"
    )


def _is_plain_loopback(urls: str | None) -> bool:
    """Return whether only the check of host names keeps web pages out, which can rebind theirs."""
    try:
        addresses = [parse_url(url) for url in names(urls or "http://127.0.0.1:2379")]
    except ValueError:
        return True  # `resolve` reports it.
    is_local = all(address.is_loopback for address in addresses)
    return is_local and any(address.scheme == "http" for address in addresses)


def _log(level: str, package: str, text: str) -> None:
    """Write a log line in the format of etcd 3.4."""
    now = time.time()
    at = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(now))
    terminal.print_error(f"{at}.{int(now % 1 * 1e6):06d} {level} | {package}: {text}")


def _announce(config: Config, node: Node) -> None:
    """Log the lines that test harnesses wait for."""
    version = ETCD_CLUSTER_VERSION.rpartition(".")[0]
    urls = " ".join(config.advertise_client_urls)
    _log("I", "etcdserver/api", f"enabled capabilities for version {version}")
    _log(
        "I",
        "etcdserver",
        f"published {{Name:{config.name} ClientURLs:[{urls}]}} to cluster {node.cluster_id:x}",
    )
    _log("I", "embed", "ready to serve client requests")


def _version() -> str:
    return (
        f"etcd Version: {ETCD_VERSION}\nGit SHA: coordinator {__version__}\n"
        f"Go Version: none (Python {platform.python_version()})\n"
        f"Go OS/Arch: {sys.platform}/{platform.machine()}"
    )


def _usage() -> str:
    return (
        "Usage:\n"
        f"  {PROGRAM} [flags]\n"
        "    Start a Coordinator member with etcd's flags.\n"
        f"  {PROGRAM} --version\n"
        f"  {PROGRAM} -h | --help\n"
        "\n"
        f"Flags with the same meaning as in etcd: {', '.join(sorted(SAME))}.\n"
        "Other etcd flags are accepted with a warning. --config-file takes etcd's YAML file."
    )


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line.

    Returns:
        The exit status.
    """
    arguments = list(sys.argv[1:] if argv is None else argv)
    words = {word.lstrip("-") for word in arguments if word.startswith("-")}
    if words & {"version", "h", "help"}:
        terminal.print_line(_version() if "version" in words else _usage())
        return 0
    try:
        translation = translate(arguments, os.environ)
        if translation.problems:
            raise ConfigError(translation.problems)
        config = replace(resolve(translation.flags, {}), counts_from_one=True)
        for warning in translation.warnings:
            _log("W", "etcdmain", warning)
        return serve(config, _announce)
    except ConfigError as error:
        for problem in error.problems:
            _log("E", "etcdmain", f"error verifying flags, {problem}. See '{PROGRAM} --help'.")
        return 2


if __name__ == "__main__":
    sys.exit(main())
