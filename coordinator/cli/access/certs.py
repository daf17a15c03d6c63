"""The ``certs`` command: create a certificate authority, and certificates for every role."""

from __future__ import annotations

from pathlib import Path
from shlex import quote
from typing import TYPE_CHECKING

from coordinator.cli import output
from coordinator.cli.errors import CommandError, UsageError
from coordinator.cli.help import EpilogFormatter
from coordinator.cli.values import integer

if TYPE_CHECKING:
    from coordinator.cli.command import CommandSet, Context
    from coordinator.net.tls.folder import CertificateFolder, CertificateRequest

VERBS = {
    "create": ("host", "client", "days", "ca_days"),
    "client": ("client", "days"),
    "renew": ("host", "days"),
    "revoke": ("client",),
    "new-ca": ("ca_days",),
    "drop-ca": (),
}
"""The flags that each verb uses, besides ``--dir`` and ``--force``."""
TAKE_NAMES = ("client", "revoke")
NOT_CLIENTS = ("ca", "peer-ca", "server", "peer")
EPILOG = (
    "create   (the default) creates two certificate authorities (CAs), for clients and for "
    "members,\n"
    "         and a server, a peer and a client certificate\n"
    "client   creates certificates for more clients: coordctl certs client alice bob\n"
    "renew    reissues all certificates, with new keys; --host adds a new machine\n"
    "revoke   revokes all certificates of clients: coordctl certs revoke alice\n"
    "new-ca   creates new CAs, which are trusted along with the old ones\n"
    "drop-ca  stops trusting the old CAs\n"
)


def add(command_set: CommandSet) -> None:
    """Add the command."""
    parser = command_set.command(
        "certs",
        certs,
        "[create | client <name>... | renew | revoke <name>... | new-ca | drop-ca]",
        "create, renew and revoke TLS certificates",
    )
    parser.formatter_class = EpilogFormatter
    parser.epilog = EPILOG
    parser.set_defaults(connects=False)
    parser.add_argument(
        "--dir", default="certs", metavar="FOLDER", help="certificate directory [certs]"
    )
    parser.add_argument(
        "--host",
        action="append",
        metavar="HOST",
        help="additional name or address of a member (localhost is included); may be repeated",
    )
    parser.add_argument(
        "--client", action="append", metavar="NAME", help="a client's name [client]"
    )
    parser.add_argument(
        "--days",
        type=integer,
        metavar="N",
        help="days until the certificates expire [365]",
    )
    parser.add_argument(
        "--ca-days",
        type=integer,
        metavar="N",
        help="days until the CAs expire [3650]",
    )
    parser.add_argument("--force", action="store_true", help="overwrite existing files")


async def certs(context: Context) -> None:
    """Make, renew or revoke certificates."""
    # Imported here: no other command needs the cryptography library.
    from coordinator.net.tls.folder import CannotMake, CertificateFolder, CertificateRequest

    flags = context.flags
    verb, *names = context.args or ["create"]
    if verb not in VERBS:
        raise UsageError(f"certs: {verb!r} is not one of {', '.join(VERBS)}")
    if names and verb not in TAKE_NAMES:
        raise UsageError(f"certs {verb} takes no arguments")
    clients = [*(flags.client or ()), *names]
    if verb in TAKE_NAMES and not clients:
        raise UsageError(f"certs {verb} needs the name of a client")
    folder = CertificateFolder(Path(flags.dir))
    _refuse_unused_flags(context, verb)
    lifetimes = {"days": flags.days, "authority_days": flags.ca_days}
    given = {name: days for name, days in lifetimes.items() if days is not None}
    request = CertificateRequest(flags.host or (), clients or ["client"], **given)
    try:
        files = _make(folder, verb, request, force=flags.force)
    except CannotMake as error:
        raise CommandError(str(error)) from error
    except (OSError, ValueError) as error:
        raise CommandError(f"{flags.dir}: {error}") from error
    result = {"folder": flags.dir, "revoked" if verb == "revoke" else "made": files}
    output.answer(context, result, *_next_steps(flags.dir, verb, files))


def _refuse_unused_flags(context: Context, verb: str) -> None:
    """Refuse the names and lifetimes that a verb would not put into a certificate."""
    for name in VERBS["create"]:
        if name not in VERBS[verb] and getattr(context.flags, name) is not None:
            users = ", ".join(other for other, used in VERBS.items() if name in used)
            flag = name.replace("_", "-")
            raise UsageError(f"--{flag} does not apply to certs {verb}, only to {users}")


def _make(
    folder: CertificateFolder, verb: str, request: CertificateRequest, *, force: bool
) -> list[str]:
    if verb == "create":
        return folder.create(request, force=force)
    if verb == "client":
        return folder.add_clients(request, force=force)
    if verb == "renew":
        return folder.renew(request.days, request.hosts)
    if verb == "revoke":
        folder.revoke(request.clients)
        return list(request.clients)
    if verb == "new-ca":
        return folder.new_authorities(request.authority_days)
    return folder.drop_old_authorities()


def _next_steps(path: str, verb: str, names: list[str]) -> list[str]:
    """Return lines that say which files were written, and how to use them."""
    folder = path.rstrip("/") or path
    quoted = quote(folder)
    if verb == "new-ca":
        return [
            f"{folder}: ca.pem and peer-ca.pem now contain both the old and the new CAs.",
            "Copy both to every member and client, then: coordctl certs renew",
        ]
    if verb == "renew":
        return [
            f"{folder}: new certificates and keys for {', '.join(names)}.",
            "Copy them over the old ones: members and clients reload them automatically.",
        ]
    if verb == "revoke":
        return [
            f"{folder}: revoked and deleted the certificates of {', '.join(names)}.",
            "Copy revoked.crl to every member's --client-crl-file. Open connections then close.",
        ]
    if verb == "drop-ca":
        files = " and ".join(f"{name}.pem" for name in names)
        return [f"{folder}: removed old CAs from {files or 'no file'}; only the newest remain."]
    client = next(name for name in names if name not in NOT_CLIENTS)
    pair = f"--cert {quoted}/{client}.pem --key {quoted}/{client}-key.pem"
    lines = [f"{folder}: {', '.join(f'{name}.pem' for name in names)}, and their keys (-key.pem)."]
    if verb == "create":
        lines += [
            "No server needs ca-key.pem or peer-ca-key.pem; their holder can impersonate anyone.",
            "",
            "Members:",
            f"  --cert-file {quoted}/server.pem --key-file {quoted}/server-key.pem \\",
            f"  --trusted-ca-file {quoted}/ca.pem --client-cert-auth \\",
            f"  --client-crl-file {quoted}/revoked.crl \\",
            f"  --peer-cert-file {quoted}/peer.pem --peer-key-file {quoted}/peer-key.pem \\",
            f"  --peer-trusted-ca-file {quoted}/peer-ca.pem",
        ]
    return [
        *lines,
        "",
        "Clients:",
        f"  coordctl --endpoints https://127.0.0.1:2379 --cacert {quoted}/ca.pem {pair}",
        f'  Client("https://127.0.0.1:2379", tls=TLS(ca="{folder}/ca.pem",',
        f'         cert="{folder}/{client}.pem", key="{folder}/{client}-key.pem"))',
    ]
