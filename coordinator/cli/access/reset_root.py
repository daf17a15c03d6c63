"""The command ``coordinator reset-root-password``: the way back from a lost root password."""

from __future__ import annotations

import os
import pwd
import secrets
import time
from pathlib import Path
from typing import TYPE_CHECKING, Final

from coordinator.cli import prompt, terminal
from coordinator.cli.errors import CommandError
from coordinator.cli.values import seconds
from coordinator.storage import root_reset_files as files
from coordinator_sdk.errors import InvalidRequest

if TYPE_CHECKING:
    import argparse

POLL_SECONDS: Final = 0.05
TIMEOUT_SECONDS: Final = 30.0


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of the command."""
    parser.add_argument(
        "--data-dir",
        default=os.environ.get("COORDINATOR_DATA_DIR") or "default.coordinator",
        metavar="DIR",
        help="the data directory of a running member",
    )
    prompt.add_interactive(parser)
    parser.add_argument(
        "--timeout", type=seconds, default=TIMEOUT_SECONDS, help="how long to wait for the member"
    )


def run(arguments: argparse.Namespace) -> int:
    """Run the command.

    Returns:
        The exit status.
    """
    from coordinator.api.login.credentials import passwords

    folder = Path(arguments.data_dir)
    try:
        if files.STATE not in os.listdir(folder):
            raise CommandError(f"--data-dir {folder}: not a member's data directory")
        password = prompt.new_password("root", arguments.interactive)
        passwords.check_password(password)
        salt = secrets.token_bytes(passwords.SALT_BYTES)
        reset(folder, passwords.hash_password(password, salt), arguments.timeout)
    except (CommandError, InvalidRequest, OSError) as error:
        terminal.print_error(f"coordinator reset-root-password: {error}")
        return 1
    terminal.print_line("root has the new password on all members; its earlier tokens are invalid")
    return 0


def reset(folder: Path, password_hash: str, timeout: float, init_cluster: str = "") -> None:
    """Have the member that runs in a data directory change root's password, and wait for it.

    With ``init_cluster``, the member of that cluster also creates root and enables authentication.

    Raises:
        CommandError: The member refused, or did not answer in time.
        OSError: The directory cannot be written.
    """
    deadline = time.monotonic() + timeout
    expires_ms = round((time.time() + timeout) * 1000)
    request = files.ResetRequest(
        secrets.token_hex(16), password_hash, expires_ms, _own_name(), init_cluster
    )
    while True:
        with files.try_lock(folder) as is_locked:
            if is_locked:
                return _ask_member(folder, request, deadline, timeout)
        if time.monotonic() >= deadline:
            raise CommandError("another reset is in progress; this one has changed nothing")
        time.sleep(POLL_SECONDS)


def _ask_member(folder: Path, request: files.ResetRequest, deadline: float, timeout: float) -> None:
    files.write_request(folder, request)
    try:
        while (result := files.take_result(folder, request.id)) is None:
            if time.monotonic() >= deadline:
                break
            time.sleep(POLL_SECONDS)
    finally:
        is_withdrawn = files.withdraw_request(folder)
    if result is None and is_withdrawn:
        raise CommandError(
            f"no member accepted the request within {timeout:g} s, so the password is unchanged: "
            f"start the member of {folder}, "
            "and run this command as the member's user"
        )
    if result is None:
        raise CommandError(
            f"the member did not answer within {timeout:g} s, so the password may have changed: "
            "check that the cluster has a leader, and repeat the command"
        )
    if result.error:
        raise CommandError(result.error)


def _own_name() -> str:
    try:
        return pwd.getpwuid(os.getuid()).pw_name
    except KeyError:
        return f"uid {os.getuid()}"
