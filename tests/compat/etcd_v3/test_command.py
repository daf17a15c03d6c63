"""The command `coordinator-etcd`: etcd's command line, its environment and its readiness lines."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from coordinator.cli.etcd import IGNORED, OWN, SAME, is_known, main, read_arguments, translate
from coordinator.config import ConfigError, resolve, setting_fields
from coordinator_sdk.testing import free_port
from tests.compat.etcd_v3.client import Refused, connected
from tests.compat.etcd_v3.etcd_flags import SWITCHES, WITH_VALUE
from tests.compat.etcd_v3.starting import cluster, leader_of, started, stopped

MAINTENANCE = "/etcdserverpb.Maintenance/"


def test_flags_have_one_dash_or_two() -> None:
    """Flags are read as Go reads them: one dash or two, a value behind = or as the next word."""
    words = [
        "-name",
        "a",
        "--data-dir=d",
        "-enable-v2",
        "--pre-vote=false",
        "--snapshot-count",
        "9",
    ]
    assert read_arguments(words) == {
        "name": "a",
        "data-dir": "d",
        "enable-v2": "true",
        "pre-vote": "false",
        "snapshot-count": "9",
    }


@pytest.mark.parametrize("words", [["--nothing"], ["--name"], ["word"], ["--"]])
def test_invalid_arguments_are_rejected(words: list[str]) -> None:
    """Unknown flags, flags without their value and other words are refused."""
    with pytest.raises(ConfigError):
        read_arguments(words)


@pytest.mark.parametrize("flag", SWITCHES)
def test_etcds_boolean_flags_take_no_value(flag: str) -> None:
    """A flag whose value is optional does not consume the next argument."""
    assert read_arguments([f"--{flag}", "--name", "a"]) == {flag: "true", "name": "a"}


@pytest.mark.parametrize("flag", WITH_VALUE)
def test_every_other_flag_of_etcd_takes_its_value(flag: str) -> None:
    """A flag that needs a value consumes the next argument."""
    assert read_arguments([f"--{flag}", "x", "--debug"]) == {flag: "x", "debug": "true"}


@pytest.mark.parametrize(
    ("flag", "given", "taken"),
    [
        ("quota-backend-bytes", "-1", str(1 << 40)),
        ("quota-backend-bytes", "20000", str(1 << 20)),
        ("snapshot-count", "3", "100"),
        ("max-request-bytes", "1000", "4096"),
        ("max-txn-ops", "99999999", "100000"),
    ],
)
def test_values_out_of_range_are_clamped(flag: str, given: str, taken: str) -> None:
    """Values are clamped, as tests of etcd clients use tiny ones; no quota means the largest."""
    translation = translate([f"--{flag}={given}"], {})
    assert translation.flags[flag] == taken
    assert f"--{flag} {given} was adjusted to {taken}" in translation.warnings[0]
    resolve(translation.flags, {})
    for plain in ("0", "nonsense") if flag == "quota-backend-bytes" else ("5000",):
        same = translate([f"--{flag}={plain}"], {})
        assert (same.flags[flag], len(same.warnings)) == (plain, 1)


def test_every_forwarded_flag_exists() -> None:
    """Every flag that is forwarded unchanged is one of ours."""
    assert set(setting_fields()) >= SAME


def test_flags_take_precedence_over_the_environment() -> None:
    """ETCD_NAME sets --name unless the flag is passed under any of its names; other variables are
    ignored."""
    environment = {"ETCD_NAME": "env", "ETCD_MAX_TXN_OPS": "64", "ETCD_UNKNOWN": "x", "NAME": "y"}
    given = translate(["--name=line"], environment)
    assert (given.flags["name"], given.flags["max-txn-ops"]) == ("line", "64")
    early = translate(["--max-learners=3"], {"ETCD_EXPERIMENTAL_MAX_LEARNERS": "1"})
    assert early.flags["max-learners"] == "3"
    assert given.problems == []


def test_ignored_flags_cause_a_warning() -> None:
    """Flags without effect here are accepted with a warning; --insecure-open gets one too."""
    given = translate(
        ["--wal-dir=x", "--logger=zap", "--experimental-corrupt-check-time", "5m"], {}
    )
    assert [line.split()[0] for line in given.warnings[:3]] == [
        "--wal-dir",
        "--logger",
        "--experimental-corrupt-check-time",
    ]
    assert "--insecure-open" in given.warnings[-1]
    assert given.flags == {
        "insecure-open": "true",
        "data-dir": "default.etcd",
        "auto-compaction-retention": "0",
        "auth-token": "simple",
    }
    assert all(map(is_known, (*IGNORED, *OWN)))


def test_etcd_flags_are_translated() -> None:
    """The TTL of simple tokens, log levels and `*` wildcards are translated to our flags."""
    words = ["--auth-token-ttl=60", "--log-level", "warn", "--cors=*", "--host-whitelist=a,b"]
    given = translate(words, {})
    assert given.flags["auth-token"] == "simple,ttl=60s"
    assert given.flags["log-level"] == "warning"
    assert given.flags["allowed-hosts"] == "a,b"
    assert "allowed-origins" not in given.flags
    assert not any("host-whitelist" in line for line in given.warnings)
    assert translate(["--host-whitelist=*"], {}).flags["allowed-hosts"] == "*"
    assert translate(["-debug"], {}).flags["log-level"] == "debug"
    jwt = "jwt,pub-key=a,priv-key=b,sign-method=RS256,ttl=10m"
    assert translate([f"--auth-token={jwt}"], {}).flags["auth-token"] == jwt


FILE = """
# as etcd's own example
name: 'one'
data-dir:
listen-client-urls: http://localhost:2379,http://127.0.0.1:2379
advertise-client-urls: http://localhost:2379
max-snapshots: 5
quota-backend-bytes: 0
strict-reconfig-check: false
cors:
log-outputs: [stderr]
client-transport-security:
  cert-file: c.pem
  key-file: k.pem
  client-cert-auth: true
  auto-tls: false
peer-transport-security:
  cert-file: pc.pem
  trusted-ca-file: pca.pem
cipher-suites: [
  TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
  TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
]
"""


def test_a_config_file_replaces_all_flags(tmp_path: Path) -> None:
    """etcd's YAML file sets the flags, those of TLS in sections; other settings are ignored."""
    path = tmp_path / "etcd.yaml"
    path.write_text(FILE)
    for words, environment in (
        ([f"--config-file={path}", "--name=two"], {"ETCD_MAX_TXN_OPS": "1"}),
        ([], {"ETCD_CONFIG_FILE": str(path)}),
    ):
        given = translate(words, environment)
        assert given.problems == []
        assert given.flags == {
            "name": "one",
            "data-dir": "one.etcd",
            "listen-client-urls": "http://localhost:2379,http://127.0.0.1:2379",
            "advertise-client-urls": "http://localhost:2379",
            "quota-backend-bytes": "0",
            "strict-reconfig-check": "false",
            "cert-file": "c.pem",
            "key-file": "k.pem",
            "client-cert-auth": "true",
            "auto-tls": "false",
            "peer-cert-file": "pc.pem",
            "peer-trusted-ca-file": "pca.pem",
            "cipher-suites": (
                "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"
            ),
            "insecure-open": "true",
            "auto-compaction-retention": "0",
            "auth-token": "simple",
        }


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("nme: x", "nme is not a known setting"),
        ("peer-transport-security: {file: x}", "peer-file is not a known setting"),
        ("- a", "settings must have the form NAME: VALUE"),
        ("name: {a: b}", "name: must be a string, number, list or boolean"),
        ("name: [", "while parsing"),
        ("name: !!python/object/apply:os.system [ls]", "could not determine a constructor"),
        (None, "No such file or directory"),
    ],
)
def test_an_invalid_config_file_is_rejected(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], text: str | None, words: str
) -> None:
    """A file that is unreadable or has an unknown setting stops the command and is named."""
    path = tmp_path / "etcd.yaml"
    if text is not None:
        path.write_text(text)
    assert main([f"--config-file={path}"]) == 2
    printed = capsys.readouterr().err
    assert f"--config-file {path}: " in printed
    assert words in printed


def test_unknown_or_missing_flags_stop_the_command(capsys: pytest.CaptureFixture[str]) -> None:
    """An unknown flag stops the command, as does a client address that is not advertised."""
    assert main(["--listen-client-urls=http://127.0.0.1:1"]) == 2
    words = "--advertise-client-urls is required when --listen-client-urls is set explicitly"
    assert words in capsys.readouterr().err
    assert main(["-nme"]) == 2
    assert "flag provided but not defined: -nme" in capsys.readouterr().err


def test_version_and_help(capsys: pytest.CaptureFixture[str]) -> None:
    """The reported version is the etcd version whose behaviour it matches."""
    assert main(["--version"]) == 0
    assert capsys.readouterr().out.startswith("etcd Version: 3.6.14\n")
    assert main(["-h"]) == 0
    assert "initial-cluster" in capsys.readouterr().out


@pytest.mark.slow
@pytest.mark.process
async def test_it_starts_with_a_harness_command_line(tmp_path: Path) -> None:
    """With the flags of a test suite it prints both readiness lines, and serves gRPC."""
    client, peer = free_port(), free_port()
    process, printed = await started(
        *("--name", "test-0", "--listen-client-urls", f"http://localhost:{client}"),
        *("--advertise-client-urls", f"http://localhost:{client}"),
        *("--listen-peer-urls", f"http://localhost:{peer}"),
        *("--initial-advertise-peer-urls", f"http://localhost:{peer}"),
        *("--initial-cluster-token", "token", "--data-dir", str(tmp_path / "test.etcd")),
        *("--snapshot-count", "10000", "--enable-v2", "--strict-reconfig-check=false"),
        *("--experimental-initial-corrupt-check", "--max-concurrent-streams=100"),
        *("--initial-cluster", f"test-0=http://localhost:{peer}"),
        folder=tmp_path,
    )
    try:
        assert re.search(r" I \| etcdserver/api: enabled capabilities for version 3\.6\n", printed)
        assert re.search(
            rf"published \{{Name:test-0 ClientURLs:\[http://localhost:{client}\]\}}", printed
        )
        async with connected(client) as grpc:
            assert (await grpc.call("/etcdserverpb.KV/Put", key=b"k")).header.revision == 2
    finally:
        status = await stopped(process)
    assert status == 0


@pytest.mark.process
@pytest.mark.slow
async def test_three_processes_form_a_static_cluster(tmp_path: Path) -> None:
    """Three processes of a static cluster become ready, and each sees the others' writes."""
    async with cluster(tmp_path) as ports:
        for n, client in enumerate(ports):
            async with connected(client) as grpc:
                await grpc.call("/etcdserverpb.KV/Put", key=b"from", value=b"%d" % n)
                members = await grpc.call("/etcdserverpb.Cluster/MemberList")
                assert sorted(one.name for one in members.members) == ["m0", "m1", "m2"]
            async with connected(ports[n - 1]) as grpc:
                found = await grpc.call("/etcdserverpb.KV/Range", key=b"from")
                assert found.kvs[0].value == b"%d" % n


@pytest.mark.process
@pytest.mark.slow
async def test_only_the_leader_transfers_leadership(tmp_path: Path) -> None:
    """Only the leader transfers leadership; followers answer that they are not the leader."""
    async with cluster(tmp_path) as ports:
        leading = await leader_of(ports)
        for client in set(ports) - {leading}:
            async with connected(client) as grpc:
                new = (await grpc.call(f"{MAINTENANCE}Status")).header.member_id
                with pytest.raises(Refused, match="9: etcdserver: not leader"):
                    await grpc.call(f"{MAINTENANCE}MoveLeader", targetID=new)
        async with connected(leading) as grpc:
            await grpc.call(f"{MAINTENANCE}MoveLeader", targetID=new)
            assert (await grpc.call(f"{MAINTENANCE}Status")).leader == new


@pytest.mark.parametrize(
    ("urls", "accepts_any"),
    [
        ("", False),
        ("http://localhost:1,https://[::1]:2", False),
        ("https://127.0.0.1:1", True),
        ("http://127.0.0.1:1,http://0.0.0.0:2", True),
    ],
)
def test_a_web_page_cannot_rebind_its_name_to_a_local_member(urls: str, accepts_any: bool) -> None:
    """On a network, clients may use any of the member's names, as with etcd."""
    flags = translate([], {"ETCD_LISTEN_CLIENT_URLS": urls}).flags
    assert (flags.get("allowed-hosts") == "*") is accepts_any
