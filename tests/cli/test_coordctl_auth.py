"""Users, roles, permissions and API keys from the shell, and coordctl's own credentials."""

from __future__ import annotations

import json
import os
import pty
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from coordinator.cli.errors import BAD_ARGUMENTS
from coordinator_sdk import ApiKey, Password, Unauthenticated
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess, free_port, running
from tests.support.ctl import Ctl, environment

pytestmark = [pytest.mark.medium, pytest.mark.process, pytest.mark.timeout(120)]

RECORDED = Path(__file__).parent / "cases" / "users.jsonl"
NEEDS = {
    "--user ann:new get foo": "read on the key 'foo'",
    "--user ann:new user list": "auth:admin",
    "--user ann:new auth disable": "the root role",
}
"""The recorded refusals, each with the missing permission that coordctl names in place of etcd."""
CHEAP = ["--password-cost", "10"]
SECRET = "hunter2-and-more"
ROOT = ("--user", f"root:{SECRET}")


def run_at(
    endpoint: str, *args: str, stdin: str = "", more: dict[str, str] | None = None
) -> tuple[int, str, str]:
    """Run coordctl; gives exit code, output and what it said beside it."""
    done = Ctl(endpoint).run(*args, stdin=stdin, more=more)
    return done.returncode, done.stdout, done.stderr


@pytest.fixture(scope="module")
def guarded() -> Iterator[CoordinatorProcess]:
    """A coordinator with authentication on, by one command."""
    with running(options=CHEAP) as server:
        code, out, err = run_at(
            server.url, "auth", "init", "--interactive=false", stdin=f"{SECRET}\n"
        )
        assert (code, out, err) == (0, "User root created\nAuthentication Enabled\n", "")
        yield server


def test_endpoint_ready_needs_no_login(guarded: CoordinatorProcess) -> None:
    """endpoint ready needs no login, bypasses HTTP proxies, and fails for an unreachable
    endpoint."""
    proxy = {"http_proxy": f"http://127.0.0.1:{free_port()}"}
    code, out, err = run_at(guarded.url, "endpoint", "ready", more=proxy)
    assert (code, out, err) == (0, f"{guarded.url} is ready\n", "")
    away = f"http://127.0.0.1:{free_port()}"
    code, out, _ = run_at(f"{guarded.url},{away}", "endpoint", "ready", "-w", "json")
    here, there = json.loads(out)
    assert (code, here) == (1, {"endpoint": guarded.url, "ready": True})
    assert (there["endpoint"], there["ready"]) == (away, False)
    assert "refused" in there["error"]


def without_header(text: str) -> str:
    return re.sub(r'"header":\{[^}]*\}', '"header":{}', text)


@pytest.mark.slow
def test_users_and_roles_are_as_with_etcdctl() -> None:
    """Output and exit code of recorded commands about users, roles and logins are etcdctl's."""
    cases = [json.loads(line) for line in RECORDED.read_text().splitlines()]
    assert len(cases) > 100
    wrong = []
    with running(options=CHEAP) as server:
        for case in cases:
            code, out, err = run_at(server.url, *case["args"], stdin=case.get("stdin", ""))
            got = (code, without_header(out), err)
            if needs := NEEDS.get(" ".join(case["args"])):
                plain = case["stderr"].replace("etcdserver: ", "")
                case["stderr"] = plain.replace("\n", f": needs {needs}\n")
            want = tuple(case.get(name, "") or "" for name in ("exit", "stdout", "stderr"))
            if code == BAD_ARGUMENTS:  # The wording of usage errors is not etcdctl's.
                assert err.startswith("Error: "), case
                got = (*got[:2], "")
            if got != (want[0] or 0, *want[1:]):
                wrong.append((case["args"], want, got))
    assert wrong == []


def ok(server: CoordinatorProcess, *args: str, stdin: str = "") -> str:
    code, out, err = run_at(server.url, *args, stdin=stdin)
    assert (code, err) == (0, ""), (args, out, err)
    return out


@pytest.mark.slow
def test_auth_init_creates_root_and_enables_authentication() -> None:
    """auth init asks twice for a password, or generates one and prints it once."""
    with running(options=CHEAP) as server:
        twice = run_at(server.url, "auth", "init", stdin="one\ntwo\n")
        assert twice[:2] == (
            128,
            "Password of root: \nType password of root again for confirmation: \n",
        )
        assert "do not match" in twice[2]
        once = run_at(server.url, "auth", "init", stdin="one\n")
        assert (once[0], "--no-interactive" in once[2]) == (128, True)
        assert ok(server, "auth", "status").splitlines()[0] == "Authentication Status: false"
        out = ok(server, "auth", "init", "--generate")
        password = out.splitlines()[2].rpartition(": ")[2]
        assert len(password) == 24
        with Client(server.url, auth=Password("root", password)) as client:
            assert client.auth.whoami().roles == ["root"]
        again = run_at(server.url, "--user", f"root:{password}", "auth", "init", "--generate")
        assert again == (1, "", "Error: authentication is already enabled\n")


@pytest.mark.slow
def test_actions_are_granted_by_namespace_and_name(guarded: CoordinatorProcess) -> None:
    """role grant-permission grants actions on names; they can be shown and revoked."""
    run = lambda *args: run_at(guarded.url, *ROOT, *args)  # noqa: E731
    assert run("role", "add", "jobs")[0] == 0
    granted = run("role", "grant-permission", "jobs", "lock:acquire", "default", "jobs/*")
    assert granted == (0, "Role jobs updated\n", "")
    assert run("role", "grant-permission", "jobs", "session:open")[0] == 0
    code, _, err = run("role", "grant-permission", "jobs", "lock:acquire")
    assert (code, err.partition(";")[0]) == (
        128,
        "Error: lock:acquire needs a namespace and a name",
    )
    assert run("role", "grant-permission", "jobs", "lock:steal", "default", "x")[0] == 1
    assert run("role", "add", "vain")[0] == 0
    in_vain = run("role", "grant-permission", "vain", "session:open", "default", "*")
    assert in_vain[:2] == (1, "")
    assert "session:open has no namespace" in in_vain[2]
    shown = "Role jobs\nKV Read:\nKV Write:\nActions:\n\tlock:acquire default jobs/*\n"
    assert run("role", "get", "jobs")[1] == shown + "\tsession:open * *\n"
    printed = json.loads(run("role", "get", "jobs", "-w", "json")[1])
    assert printed["domains"][0] == {
        "action": "lock:acquire",
        "namespace": "default",
        "name": "jobs/*",
    }
    assert run("user", "add", "worker:w", "--certificate-name", "w.example")[0] == 0
    assert run("user", "grant-role", "worker", "jobs")[0] == 0
    worker = ("--user", "worker:w")
    held = run_at(guarded.url, *worker, "lock", "jobs/a", "--", "echo", "held")
    assert held == (0, "held\n", "")
    refused = run_at(guarded.url, *worker, "lock", "other", "--", "echo", "held")
    needs = "needs lock:acquire on 'other' in namespace 'default'"
    assert refused == (1, "", f"Error: permission denied: {needs}\n")
    gone = run("role", "revoke-permission", "jobs", "lock:acquire", "default", "jobs/*")
    assert gone[1] == ("Permission lock:acquire on jobs/* in default is revoked from role jobs\n")
    assert run_at(guarded.url, *worker, "lock", "jobs/a", "--", "echo")[0] == 1


def test_passwords_from_files_ignore_bom_and_line_end(
    guarded: CoordinatorProcess, tmp_path: Path
) -> None:
    """A file's byte order mark and line end are not part of a password, when it is set or used."""
    add = ("user", "add", "ana", "--interactive=false")
    created = run_at(guarded.url, *ROOT, *add, stdin="\ufeffS3cret\r\n")
    assert created == (0, "User ana created\n", "")
    file = tmp_path / "password"
    file.write_bytes("S3cret\r\n".encode("utf-8-sig"))
    for variables in (
        {"COORDCTL_PASSWORD_FILE": str(file)},
        {"COORDCTL_PASSWORD": "S3cret\n", "COORDCTL_PASSWORD_FILE": ""},
    ):
        printed = run_at(guarded.url, "--user", "ana", "auth", "whoami", more=variables)
        assert printed[0] == 0, printed
    gone = {"COORDCTL_PASSWORD_FILE": str(tmp_path / "gone")}
    code, _, err = run_at(guarded.url, "--user", "ana", "auth", "whoami", more=gone)
    assert (code, "COORDCTL_PASSWORD_FILE: " in err) == (128, True)
    with pytest.raises(Unauthenticated, match="which ends with a newline"):
        Client(guarded.url, auth=Password("ana", "S3cret\n")).connect()


@pytest.mark.slow
def test_api_keys_are_created_used_and_revoked(guarded: CoordinatorProcess) -> None:
    """A key is printed once, alone; it works as a flag and from the environment, until revoked."""
    run = lambda *args: run_at(guarded.url, *ROOT, *args)  # noqa: E731
    assert run("user", "add", "robot", "--no-password") == (0, "User robot created\n", "")
    code, out, err = run("api-key", "create", "robot", "--ttl", "1h", "--label", "pipeline")
    key = out.strip()
    assert code == 0
    assert re.fullmatch(r"ck_[0-9a-f]{16}_[\w-]{43}", key)
    assert err == f"API key {key[3:19]} of user robot; it cannot be shown again\n"
    listed = run("api-key", "list", "robot")[1].splitlines()
    assert listed[1].startswith(f"{key[3:19]}  robot  -")
    assert listed[1].endswith("pipeline")
    assert key[20:] not in run("api-key", "list", "-w", "json")[1]
    who = run_at(guarded.url, "--api-key", key, "auth", "whoami")
    assert who[1].startswith(f"User: robot\nRoles:\nLimited to: key:{key[3:19]}\nUntil: 20")
    assert run_at(guarded.url, "auth", "whoami", more={"COORDCTL_API_KEY": key}) == who
    assert run("api-key", "revoke", key) == (0, f"API key {key[3:19]} revoked\n", "")
    refused = run_at(guarded.url, "--api-key", key, "auth", "whoami")
    assert refused == (2, "", "Error: etcdserver: invalid auth token\n")
    expired = run("api-key", "create", "robot", "--ttl", "1ms")[1].strip()
    assert run_at(guarded.url, "--api-key", expired, "auth", "whoami") == refused


def test_auth_login_prints_a_token_for_other_programs(guarded: CoordinatorProcess) -> None:
    """auth login prints a token that other programs can authenticate with."""
    code, token, printed = run_at(guarded.url, *ROOT, "auth", "login")
    assert (code, printed[:25]) == (0, "token of user root, valid")
    who = run_at(guarded.url, "--token", token.strip(), "auth", "whoami")
    assert who[1].startswith("User: root\nRoles: root\nUntil: ")
    nobody = run_at(guarded.url, "auth", "login")
    assert nobody[:2] == (128, "")
    assert nobody[2].startswith("Error: auth login requires --user\n")


@pytest.mark.parametrize(
    ("args", "more", "wanted"),
    [
        ((), {"COORDCTL_USER": f"root:{SECRET}"}, "root"),
        ((), {"COORDINATOR_USER": "root", "COORDINATOR_PASSWORD": SECRET}, "root"),
        (("--user=root",), {"COORDCTL_TOKEN": "wrong", "COORDCTL_PASSWORD": SECRET}, "root"),
        (("--user=root", f"--password={SECRET}"), {"COORDCTL_PASSWORD": "wrong"}, "root"),
    ],
)
def test_credentials_come_from_flags_then_the_environment(
    guarded: CoordinatorProcess,
    args: tuple[str, ...],
    more: dict[str, str],
    wanted: str,
) -> None:
    """Flags come first, then our variables, and then the SDK's."""
    code, out, err = run_at(guarded.url, *args, "auth", "whoami", more=more)
    assert (code, err) == (0, "")
    assert out.startswith(f"User: {wanted}\n")


def test_a_missing_password_is_prompted_for(guarded: CoordinatorProcess) -> None:
    """Without a password coordctl prompts on stderr; the rest of stdin is the command's input."""
    put = run_at(guarded.url, "--user=root", "put", "asked", stdin=f"{SECRET}\nvalue")
    assert put == (0, "OK\n", "Password: \n")
    got = run_at(guarded.url, "--user=root", "get", "asked", stdin=f"{SECRET}\n")
    assert got[1] == "asked\nvalue\n"
    assert run_at(guarded.url, "--user=root", "get", "asked")[::2] == (
        128,
        (
            "Password: \nError: no password was entered for user 'root'\n"
            "Usage: coordctl get [flags] <key> [range_end]\n"
        ),
    )
    assert run_at(guarded.url, "--user=root", "version")[::2] == (0, "")


def test_a_typed_password_is_not_echoed(guarded: CoordinatorProcess) -> None:
    """A password typed at a terminal is not echoed, and echo is restored afterwards."""
    leader, follower = pty.openpty()
    process = subprocess.Popen(
        [sys.executable, "-m", "coordinator.cli.coordctl", "--user=root", "auth", "whoami"],
        stdin=follower,
        stdout=follower,
        stderr=follower,
        env=environment(guarded.url),
        start_new_session=True,
    )
    os.close(follower)
    shown = b""
    try:
        while b"Password: " not in shown:
            shown += os.read(leader, 1024)
        os.write(leader, f"{SECRET}\n".encode())
        while b"Until: " not in shown:
            shown += os.read(leader, 1024)
        assert process.wait(60) == 0
    finally:
        process.kill()
        process.wait()
        os.close(leader)
    assert SECRET.encode() not in shown
    assert b"User: root" in shown


@pytest.mark.parametrize(
    ("args", "stdin"),
    [
        (("--user", f"root:{SECRET}!", "get", "k"), ""),
        (("--user", "root", "--password", f"{SECRET}!", "get", "k", "--debug"), ""),
        (("--token", f"{SECRET}!", "get", "k", "--debug"), ""),
        (("--api-key", f"{SECRET}!", "get", "k"), ""),
        (("--user", f"x:{SECRET}", "--api-key", SECRET, "get", "k"), ""),
        (("--pasword", SECRET, "get", "k"), ""),
        ((f"--pasword={SECRET}", "get", "k"), ""),
        (("--password", SECRET + "\udcff", "--user", "u", "get", "k"), ""),
        (("user", "add", f"joe:{SECRET}\udcff"), ""),
        (("user", "add", f"joe:{SECRET}"), ""),
        (("user", "passwd", "joe", "--interactive=false"), SECRET),
        (("api-key", "revoke", f"ck_{SECRET}"), ""),
    ],
)
def test_errors_contain_no_secrets(
    guarded: CoordinatorProcess, args: tuple[str, ...], stdin: str
) -> None:
    """No error message repeats a secret."""
    code, out, err = run_at(guarded.url, *args, stdin=stdin)
    assert code in (1, 2, 128)
    assert err.partition("\nUsage: ")[0].splitlines()[-1].startswith("Error: ")
    assert SECRET not in out + err


def test_a_missing_login_prints_etcds_error_alone(guarded: CoordinatorProcess) -> None:
    """Without a login coordctl prints etcd's error and nothing else; health reports it too."""
    refused = (1, "", "Error: etcdserver: user name is empty\n")
    assert run_at(guarded.url, "get", "k") == refused
    assert run_at(guarded.url, "role", "list") == refused
    health = run_at(guarded.url, "endpoint", "health")
    assert health[0] == 1
    assert "responds, but was not checked: etcdserver: user name is empty\n" in health[2]
    root = run_at(guarded.url, *ROOT, "endpoint", "health")
    assert (root[0], "is healthy" in root[2]) == (0, True)


def test_a_revoked_role_ends_watches_and_reads(guarded: CoordinatorProcess) -> None:
    """Revoking a role from the shell ends a program's watch and fails its next read."""
    run = lambda *args: run_at(guarded.url, *ROOT, *args)  # noqa: E731
    run("role", "add", "reading")
    run("role", "grant-permission", "reading", "read", "open/", "--prefix")
    run("user", "add", "reader", "--no-password")
    run("user", "grant-role", "reader", "reading")
    key = run("api-key", "create", "reader")[1].strip()
    with Client(guarded.url, auth=ApiKey(key)) as client:
        with client.kv.watch(prefix="open/") as watch:
            assert run("put", "open/a", "1")[0] == 0
            assert next(watch).kv.key == b"open/a"
            got = run_at(guarded.url, "--api-key", key, "get", "open/a", "-w", "json")
            assert (json.loads(got[1])["count"], got[2]) == (1, "")
            assert run("user", "revoke-role", "reader", "reading")[0] == 0
            with pytest.raises(Exception, match="permission denied"):
                next(watch)
        with pytest.raises(Exception, match="permission denied"):
            client.kv.get("open/a")


@pytest.mark.slow
def test_tls_as_with_etcdctl(tmp_path: Path) -> None:
    """--cacert, --cert and --key, or their variables, work; a certificate identifies a user; errors
    are clear."""
    folder = tmp_path / "certs"
    created = run_at("", "certs", "--dir", str(folder), "--client", "root")
    assert created[0] == 0, created
    ca, stranger = f"--cacert={folder / 'ca.pem'}", f"--cacert={folder / 'peer-ca.pem'}"
    mine = ("--cert", str(folder / "root.pem"), "--key", str(folder / "root-key.pem"))
    plain, secure = free_port(), free_port()
    urls = f"http://127.0.0.1:{plain},https://127.0.0.1:{secure}"
    options = ["--listen-client-urls", urls, "--cert-file", str(folder / "server.pem")]
    options += ["--key-file", str(folder / "server-key.pem")]
    options += ["--trusted-ca-file", str(folder / "ca.pem")]
    with running(port=plain, options=[*CHEAP, *options]) as server:
        assert run_at(server.url, "auth", "init", "--generate")[0] == 0
        bare, url = f"127.0.0.1:{secure}", f"https://127.0.0.1:{secure}"
        who = run_at(bare, ca, *mine, "auth", "whoami")
        assert who == (0, "User: root\nRoles: root\n", "")
        names = ("CACERT", "CERT", "KEY")
        files = (str(folder / name) for name in ("ca.pem", "root.pem", "root-key.pem"))
        more = {f"ETCDCTL_{name}": file for name, file in zip(names, files, strict=True)}
        assert run_at(url, "auth", "whoami", more=more) == who
        skipping = run_at(bare, "--insecure-skip-tls-verify", *mine, "auth", "whoami")
        assert skipping == who
        saved = run_at(bare, ca, *mine, "snapshot", "save", str(tmp_path / "backup.db"))
        assert (saved[0], (tmp_path / "backup.db").exists()) == (0, True), saved
        code, _, err = run_at(bare, stranger, *mine, "auth", "whoami")
        assert code == 2
        assert err.startswith(f"Error: {url} presents a certificate whose issuer this client")
        assert err.endswith("pass the CA certificate file as --cacert\n")
        code, _, err = run_at(bare, f"--cacert={tmp_path / 'none'}", "auth", "whoami")
        assert (code, err) == (
            128,
            f"Error: --cacert: '{tmp_path / 'none'}' cannot be read: No such file or directory\n",
        )
        code, _, err = run_at(bare, ca, "--dial-timeout=4s", "auth", "whoami")
        assert code == 2
        assert "--cert and --key" in err
        assert run_at(bare, "--key=x", "get", "k")[::2] == (
            128,
            "Error: --key: requires --cert\n",
        )
        tls = ("--insecure-transport=false", "--dial-timeout=4s")
        code, _, err = run_at(f"127.0.0.1:{plain}", *tls, "get", "k")
        assert code == 2
        assert f"http://127.0.0.1:{plain}" in err
