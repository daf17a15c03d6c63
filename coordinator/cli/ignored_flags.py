"""Warn of flags that a command accepts, but that have no effect on this command line.

Refusing them would break scripts. Environment variables cause no warning, because they are set for
many commands at once.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.cli import output
from coordinator_sdk import Password

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.cli.command import Context

    Ignored = Iterator[tuple[str, str]]
    """Flags, separated by spaces, and the words that complete "is ignored"."""

_TLS: Final = "--cacert --cert --key --insecure-skip-tls-verify"
_SRV: Final = "--discovery-srv-name --insecure-discovery"
_CONNECTION: Final = (
    "--endpoints --dial-timeout --command-timeout --insecure-transport --user --password --token "
    f"--api-key --discovery-srv {_SRV} {_TLS}"
)
_LOSS: Final = "--on-lost --kill-after"

# These sets name commands, or whole groups of them.
_WITHOUT_NAMESPACE: Final = {
    *("put", "get", "del", "watch", "txn", "lease", "compaction", "make-mirror", "check", "certs"),
    *("member", "move-leader", "endpoint", "snapshot", "upgrade", "alarm", "defrag", "drain"),
    *("doctor", "events", "metrics", "top", "session", "version", "completion"),
    *("auth", "user", "role", "role-rule", "api-key", "quota"),
    *("namespace add", "namespace ls", "namespace rm"),
}
_WITH_HEX: Final = {
    *("put", "get", "del", "watch", "txn", "lock", "elect", "election observe"),
    *("topic subscribe", "topic last", "topic listen", "topic request"),
}
_WITHOUT_JSON: Final = {"defrag", "check datascale", "make-mirror", "completion"}
_ONLY_CURRENT: Final = {"consumer in-flight", "consumer dead", "topic planned"}


def warn(context: Context) -> None:
    """Print a warning for each flag of the command line that has no effect."""
    flags = context.flags
    if not hasattr(flags, "command_name"):
        return  # `at` calls this again for the command that it runs.
    reasons: dict[str, str] = {}
    for names, reason in _global_flags(context):
        for name in names.split():
            if hasattr(flags, name[2:].replace("-", "_")):  # Global flags have no defaults.
                reasons.setdefault(name, reason)
    for rules in (_key_flags, _holding_flags, _domain_flags, _operator_flags):
        for names, reason in rules(context):
            reasons |= {name: reason for name in names.split() if name in flags.given_flags}
    if context.revision and flags.command_name in _ONLY_CURRENT:
        reasons["at"] = "by this command, which shows the current state"
    elif context.revision and getattr(flags, "rev", 0):
        reasons["at"] = "with --rev"
    for name, reason in reasons.items():
        output.notify(f"Warning: {name} is ignored {reason}")


def _global_flags(context: Context) -> Ignored:
    command = context.flags.command_name
    if not getattr(context.flags, "connects", True):
        yield _CONNECTION, "by this command, which does not connect to a member"
    if {command, command.partition(" ")[0]} & _WITHOUT_NAMESPACE:
        yield "--namespace", "by this command"
    if command not in _WITH_HEX:
        yield "--hex", "by this command"
    if context.write_out != "simple":
        yield "--hex", f"with --write-out={context.write_out}"
        if command in _WITHOUT_JSON:
            yield "--write-out", "by this command"
    if not isinstance(context.credential, Password):
        yield "--password", "without --user"
    if not context.srv_domain:
        yield "--discovery-srv", "because endpoints are set"
        yield _SRV, "without --discovery-srv"
        if all(url.startswith("http:") for url in context.endpoints):
            yield _TLS, "for http:// endpoints"
    yield "--keepalive-time --keepalive-timeout", "because the server sets the interval"


def _key_flags(context: Context) -> Ignored:
    flags = context.flags
    match flags.command_name:
        case "get" if flags.count_only:
            yield "--limit --order --sort-by --print-value-only", "with --count-only"
        case "watch" if flags.interactive:
            yield "--prefix --from-key --prev-kv --rev", "with --interactive: put it on each line"
        case "make-mirror":
            if not flags.dest_user:
                yield "--dest-password", "without --dest-user"
            if flags.dest_insecure_transport not in ("true", "false"):
                yield "--dest-insecure-transport", "unless it is true or false"


def _holding_flags(context: Context) -> Ignored:
    flags = context.flags
    match flags.command_name:
        case "elect" if flags.listen:
            yield f"--ttl --timeout {_LOSS}", "with --listen"
        case "elect" if context.dashed in (None, len(context.args)):
            yield _LOSS, "without a command"
        case "lock" if len(context.args) == (1 if flags.name is None else 0):
            yield _LOSS, "without a command"
        case "lock" | "elect" | "once" if flags.on_lost != "term":
            if flags.command_name != "once" or flags.time_limit is None:
                yield "--kill-after", f"with --on-lost={flags.on_lost}"


def _domain_flags(context: Context) -> Ignored:
    flags = context.flags
    if context.is_json:
        yield "--payload-only", "with --write-out=json"
    if getattr(flags, "since", None) is not None:
        yield "--start", "with --since"
    match flags.command_name:
        case "topic subscribe" if flags.after_revision is not None:
            yield "--start", "with --after-revision"
        case "run" if flags.check is None:
            yield "--every --failures --successes", "without --check"
        case "service register":
            if flags.check is None and flags.probe is None:
                yield "--every --failures --successes", "without --check or --probe"
            if flags.permanent:
                yield "--ttl", "with --permanent"
        case "consumer show" if flags.consistency == "s":
            yield "--consistency", "for the positions and the messages in flight"
        case command if command in _ONLY_CURRENT and flags.consistency != "l":
            yield "--consistency", "by this command"


def _operator_flags(context: Context) -> Ignored:
    flags = context.flags
    match flags.command_name:
        case "auth init" if flags.generate:
            yield "--interactive", "with --generate"
        case "user add" if flags.no_password:
            yield "--new-user-password", "with --no-password"
        case "drain" if flags.off:
            yield "--within --reason", "with --off"
        case "events" if not flags.follow:
            yield "--interval", "without --follow"
        case "snapshot restore" if not (flags.initial_cluster or flags.initial_advertise_peer_urls):
            yield "--initial-cluster-token", "without --initial-cluster"
            if flags.data_dir or flags.engine not in (None, "raft"):
                yield "--name", "without --initial-cluster"
