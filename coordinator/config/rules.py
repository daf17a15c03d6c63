"""Validates the settings, singly and together; every problem names flag, value and rule."""

from __future__ import annotations

import ipaddress
import re
from typing import TYPE_CHECKING, Final

from coordinator.config import auth_rules, engines, tls_rules
from coordinator.config.values import HOUR_MS, Address, count, dns_zone, duration_ms, parse_url

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.config import Config


def problems(config: Config) -> list[str]:
    """Return all problems of the settings."""
    # By default the listen URLs are advertised, and their problems are reported only once.
    listened = config.listen_client_urls
    advertised = tuple(url for url in config.advertise_client_urls if url not in listened)
    return [
        *_url_problems("listen-client-urls", config.listen_client_urls),
        *_url_problems("advertise-client-urls", advertised),
        *_url_problems("listen-metrics-urls", config.listen_metrics_urls),
        *_url_problems("listen-peer-urls", config.listen_peer_urls),
        *_url_problems("initial-advertise-peer-urls", config.initial_advertise_peer_urls),
        *_member_problems(config),
        *_backup_problems(config),
        *_limit_problems(config),
        *_network_problems(config),
        *_zone_problems(config),
        *tls_rules.problems(config),
        *_exposure_problems(config),
        *_discovery_problems(config),
        *engines.problems(config),
        *auth_rules.problems(config),
    ]


def warnings(config: Config) -> list[str]:
    """Return warnings about settings that are valid but rarely intended; logged at every start."""
    texts = [*config.overridden, *auth_rules.warnings(config)]
    urls = [url for url in config.advertise_client_urls if parse_url(url).is_unspecified]
    if urls:
        texts.append(
            f"clients on other machines cannot use the advertised {', '.join(urls)}: set "
            "--advertise-client-urls to an address that they can reach"
        )
    texts += [
        problem(
            "allowed-hosts", host, "* must be the whole name or its first label, as in *.db.example"
        )
        for host in config.allowed_hosts
        if "*" in host.removeprefix("*.") and host != "*"
    ]
    texts += [
        problem("allowed-origins", origin, "an origin needs a scheme, as in https://db.example")
        for origin in config.allowed_origins
        if "://" not in origin and origin not in ("*", "null")
    ]
    texts += [
        problem(
            "allowed-origins",
            origin,
            "an origin cannot have a path or a wildcard; write SCHEME://HOST:PORT",
        )
        for origin in config.allowed_origins
        if {"/", "*"} & set(origin.partition("://")[2].rstrip("/"))
    ]
    return texts


def problem(flag: str, value: object, rule: str) -> str:
    """Format a problem of a setting."""
    return f"--{flag} {value}: {rule}"


def _url_problems(flag: str, urls: tuple[str, ...]) -> Iterator[str]:
    for url in urls:
        try:
            address = parse_url(url)
        except ValueError as error:
            yield problem(flag, url, str(error))
            continue
        if flag.startswith("listen") and address.host != "localhost":
            try:
                ipaddress.ip_address(address.host)
            except ValueError:
                yield problem(flag, url, "a listen URL needs an IP address or localhost")


def _member_problems(config: Config) -> Iterator[str]:
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}", config.name):
        yield problem(
            "name", config.name, "must be 1 to 63 letters, digits, dots, dashes or underscores"
        )
    if not config.listen_client_urls:
        yield "--listen-client-urls: at least one URL is required"
    beat, timeout = config.heartbeat_interval, config.election_timeout
    if not 10 <= beat <= 10_000:
        yield problem("heartbeat-interval", beat, "must be from 10 ms to 10 s")
    if not 5 * beat <= timeout <= 50_000:
        yield problem(
            "election-timeout", timeout, "must be at least 5 heartbeat intervals and at most 50 s"
        )
    retention = config.auto_compaction_retention
    try:
        (count if config.auto_compaction_mode == "revision" else duration_ms)(retention)
    except ValueError as error:
        rule = (
            "expected a duration such as 90m, 12h or 7d, or a number of hours; 0 keeps all history"
        )
        if config.auto_compaction_mode == "revision":
            rule = f"{error} (the number of revisions to keep)"
        yield problem("auto-compaction-retention", retention, rule)


def _backup_problems(config: Config) -> Iterator[str]:
    interval, retention = config.backup_interval, config.backup_retention
    if not 1000 <= interval <= 30 * 24 * HOUR_MS:
        yield problem("backup-interval", interval, "must be from 1 s to 30 days")
    try:
        keeps_any = duration_ms(retention) > 0
    except ValueError:
        keeps_any = False
    if not keeps_any:
        rule = (
            "expected a number of backups such as 48, or an age such as 14d; at least one is kept"
        )
        yield problem("backup-retention", retention, rule)
    elif re.fullmatch("[0-9]+m", retention) and config.backup_age_ms < interval:
        rule = "m means minutes, so only one backup would be kept: write 1, or an age such as 180d"
        yield problem("backup-retention", retention, rule)


RANGES: Final = {
    "snapshot_count": (100, 10_000_000),
    "max_learners": (1, 100),
    "quota_backend_bytes": (1 << 20, 1 << 40),
    "max_txn_ops": (1, 100_000),
    "max_request_bytes": (4096, 64 << 20),
    "max_connections": (1, 1_000_000),
    "max_connections_per_address": (1, 1_000_000),
    "max_connections_per_user": (0, 1_000_000),
    "max_leases": (1, 100_000_000),
    "max_leases_per_user": (0, 100_000_000),
    "max_session_records_per_user": (1, 100_000_000),
    "max_in_flight": (1, 65_536),
    "max_streams_per_connection": (1, 1_000_000),
    "max_streams": (1, 10_000_000),
    "max_streams_per_user": (1, 10_000_000),
    "max_unread_bytes": (1 << 20, 1 << 40),
    "max_unfinished_bytes": (1 << 20, 1 << 40),
    "header_timeout": (100, 600_000),
    "body_timeout": (100, 3_600_000),
    "keep_alive_timeout": (100, 86_400_000),
    "ping_interval": (100, 3_600_000),
    "silence_timeout": (200, 86_400_000),
}
"""The minimum and maximum of each numeric setting."""


def _limit_problems(config: Config) -> Iterator[str]:
    for name, (low, high) in RANGES.items():
        value = getattr(config, name)
        if not low <= value <= high:
            yield problem(name.replace("_", "-"), value, f"must be from {low} to {high}")
    if config.silence_timeout < 2 * config.ping_interval:
        yield problem(
            "silence-timeout", config.silence_timeout, "must be at least two ping intervals"
        )


def _network_problems(config: Config) -> Iterator[str]:
    for network in config.probe_networks:
        try:
            ipaddress.ip_network(network)
        except ValueError:
            rule = "expected a network such as 10.0.0.0/8, without host bits"
            yield problem("probe-networks", network, rule)


def _zone_problems(config: Config) -> Iterator[str]:
    """Reject invalid zones, and nested ones, whose names would be ambiguous."""
    domains: list[str] = []
    for text in config.dns_zones:
        try:
            domain = dns_zone(text).domain
        except ValueError as error:
            yield problem("dns-zones", text, str(error))
            continue
        for other in domains:
            if f".{domain}".endswith(f".{other}") or f".{other}".endswith(f".{domain}"):
                yield problem("dns-zones", text, f"overlaps with {other}")
        domains.append(domain)


def _exposure_problems(config: Config) -> Iterator[str]:
    """Refuse URLs at which other machines could connect without authenticating."""
    if config.insecure_open:
        return
    requires_certificates = config.client_cert_auth and config.cert_file
    for url, address in _exposed(config.listen_client_urls):
        if not (config.require_auth or (address.scheme == "https" and requires_certificates)):
            yield problem(
                "listen-client-urls",
                url,
                "other machines could connect without authenticating. Listen on 127.0.0.1, "
                "require user logins (--require-auth, then `coordctl auth init` on this machine), "
                "or require client certificates (https URL, --cert-file, --key-file, "
                "--trusted-ca-file, --client-cert-auth). To allow unauthenticated access, use "
                "--insecure-open",
            )
    # A peer can read and write everything.
    for url, address in _exposed(config.listen_peer_urls):
        if not (address.scheme == "https" and config.peer_cert_file):
            yield problem(
                "listen-peer-urls",
                url,
                "other machines could impersonate members. Use https (--peer-cert-file, "
                "--peer-key-file, --peer-trusted-ca-file), or allow unauthenticated peers with "
                "--insecure-open",
            )


def is_behind_proxy(config: Config) -> bool:
    """Return whether a member listens only on loopback, unprotected, but has a public name."""
    if config.insecure_open or any(_exposed(config.listen_client_urls)):
        return False
    if config.client_cert_auth and all(u.startswith("https:") for u in config.listen_client_urls):
        return False
    names = [host for host in config.allowed_hosts if host not in ("localhost", "127.0.0.1")]
    return bool(names) or any(_exposed(config.advertise_client_urls))


def _exposed(urls: tuple[str, ...]) -> Iterator[tuple[str, Address]]:
    """Yield the valid URLs that other machines can reach, each with its parsed address."""
    for url in urls:
        try:
            address = parse_url(url)
        except ValueError:
            continue
        if not address.is_loopback:
            yield url, address


def _discovery_problems(config: Config) -> Iterator[str]:
    """Require at most one way to find the initial members, fully configured."""
    ways = {
        "initial-cluster": config.initial_cluster,
        "discovery": config.discovery,
        "discovery-token": config.discovery_token,
        "discovery-srv": config.discovery_srv,
    }
    ways_in_use = [f"--{flag}" for flag, value in ways.items() if value]
    if len(ways_in_use) > 1:
        yield f"{' and '.join(ways_in_use)}: use only one of them to specify the initial members"
    if bool(config.discovery_token) != bool(config.discovery_endpoints):
        yield "--discovery-token and --discovery-endpoints must be set together"
    if config.discovery_srv_name and not config.discovery_srv:
        yield problem("discovery-srv-name", config.discovery_srv_name, "needs --discovery-srv")
    uses_discovery = config.discovery or config.discovery_token or config.discovery_srv
    if uses_discovery and config.initial_cluster_state == "existing":
        yield (
            f"{ways_in_use[-1]}: applies only to a new cluster, and cannot be used with "
            "--initial-cluster-state existing"
        )
    yield from _url_problems("discovery-endpoints", config.discovery_endpoints)
