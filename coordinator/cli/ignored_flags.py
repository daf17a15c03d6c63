"""Refuse a flag that is empty or cannot be applied, if that changes the target, time or encryption.

Environment variables are not refused, because they are set for many commands at once.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.cli.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.cli.command import Context

_TLS: Final = "--cacert --cert --key --insecure-skip-tls-verify"
_CLUSTER_WIDE: Final = {
    *("put", "get", "del", "watch", "txn", "lease", "compaction", "make-mirror", "snapshot"),
    *("session", "drain", "user", "role", "role-rule", "api-key", "quota"),
}
"""The commands and groups that one could expect ``--namespace`` to restrict, but it does not."""
_ONLY_CURRENT: Final = {"consumer in-flight", "consumer dead", "topic planned"}
_ASKING_MEMBERS: Final = {"doctor", "upgrade", "top", "snapshot last"}
_SELECTING: Final = ("--discovery-srv", "--namespace", "--prefix", "--to", "--data-dir")
"""The flags that would select something else if they were empty, where the SDK cannot tell."""


def refuse(context: Context) -> None:
    """Raise `UsageError` if the command would have to ignore a flag that matters."""
    flags = context.flags
    if not hasattr(flags, "command_name"):
        return  # `at` calls this again for the command that it runs.
    if context.revision and flags.command_name in _ONLY_CURRENT:
        raise UsageError("at: this command can show only the current state")
    if context.revision and getattr(flags, "rev", 0):
        raise UsageError("at and --rev cannot be combined")
    for name in _SELECTING:
        if (flags.command_name, name) == ("make-mirror", "--prefix"):
            continue  # It copies all keys by default.
        # A global flag before the command is not among `given_flags`, but it has no default.
        is_given = name in flags.given_flags or name in ("--discovery-srv", "--namespace")
        if is_given and getattr(flags, name[2:].replace("-", "_"), None) == "":
            raise UsageError(f"{name}: must not be empty; omit it if that is meant")
    for names, reason in _inapplicable(context):
        for name in names.split():
            value = getattr(flags, name[2:].replace("-", "_"), None)
            is_default = name in ("--start", "--ttl") and name not in flags.given_flags
            if value and not is_default:
                raise UsageError(f"{name} does not apply {reason}")


def _inapplicable(context: Context) -> Iterator[tuple[str, str]]:
    """Yield flags, separated by spaces, and the words that complete "does not apply"."""
    flags = context.flags
    command = flags.command_name
    if command.partition(" ")[0] in _CLUSTER_WIDE:
        advice = "omit it, or set COORDCTL_NAMESPACE for the commands that have a namespace"
        yield "--namespace", f"to `{command}`, which acts on the whole cluster; {advice}"
    if getattr(flags, "connects", True) and not context.srv_domain:
        yield "--discovery-srv", "while --endpoints or its environment variable is set"
        yield "--discovery-srv-name", "without --discovery-srv"
        # The members may advertise https:// URLs, which these commands use too.
        asks_members = command in _ASKING_MEMBERS or getattr(flags, "cluster", False)
        if not asks_members and all(url.startswith("http:") for url in context.endpoints):
            reason = "to http:// endpoints, which are not encrypted; use https://"
            yield _TLS, reason
            if getattr(flags, "insecure_transport", None) is False:
                raise UsageError(f"--insecure-transport=false does not apply {reason}")
    if getattr(flags, "since", None) is not None:
        yield "--start", "with --since"
    match command:
        case "watch" if flags.interactive:
            yield "--prefix --from-key --prev-kv --rev", "with --interactive; put it on each line"
        case "elect" if flags.listen:
            yield "--timeout", "with --listen"
        case "topic subscribe" if flags.after_revision is not None:
            yield "--start", "with --after-revision"
        case "service register" if flags.permanent:
            yield "--ttl", "with --permanent"
