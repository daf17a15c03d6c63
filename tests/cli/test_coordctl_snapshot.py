"""coordctl snapshot against a real coordinator: save, status, restore."""

import hashlib
import json
import random
import sqlite3
import subprocess
import threading
from base64 import b64decode
from collections.abc import Iterator
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path

import pytest

from coordinator.cli import coordctl
from coordinator.storage.backup_history import read_history
from coordinator_sdk.errors import ClusterMismatch, CoordinatorError
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess, free_port, running
from tests.support.ctl import Ctl, environment
from tests.support.waiting import block_until

pytestmark = [pytest.mark.process, pytest.mark.timeout(120), pytest.mark.slow]


@pytest.fixture(scope="module")
def server() -> Iterator[CoordinatorProcess]:
    with running() as process:
        with Client(process.url) as client:
            for number in range(30):
                client.kv.put(f"key/{number % 10}", str(number))
        yield process


@pytest.fixture
def backup(ctl: Ctl, tmp_path: Path) -> Path:
    path = tmp_path / "backup.db"
    ctl.ok("snapshot", "save", str(path))
    return path


def test_a_backup_is_saved_and_shown(ctl: Ctl, server: CoordinatorProcess, tmp_path: Path) -> None:
    """`snapshot save` writes one private file; `snapshot status` says what it holds, offline."""
    path = tmp_path / "backup.db"
    output = ctl.ok("snapshot", "save", str(path)).splitlines()
    content = path.read_bytes()
    digest = hashlib.sha256(content[:-32]).hexdigest()
    assert content[-32:].hex() == digest
    assert output[0] == f"Snapshot saved at {path}"
    assert output[2] == f"sha256 {digest}, verified"
    assert path.stat().st_mode & 0o777 == 0o600
    elsewhere = Ctl("127.0.0.1:1")
    shown = json.loads(elsewhere.ok("snapshot", "status", str(path), "-w", "json"))
    assert (shown["sha256"], shown["totalSize"]) == (digest, len(content))
    with Client(server.url) as client:
        assert shown["cluster"] == f"{client.cluster.status().cluster:016x}"
        assert shown["revision"] == client.revision
    assert shown["totalKey"] == 10
    row = elsewhere.ok("snapshot", "status", str(path)).strip().split(", ")
    assert row[:3] == [digest, str(shown["revision"]), "10"]
    table = elsewhere.ok("snapshot", "status", str(path), "--write-out=table").splitlines()
    assert [cell.strip() for cell in table[1].split("|")[1:-1]] == [
        "HASH",
        "REVISION",
        "TOTAL KEYS",
        "TOTAL SIZE",
    ]
    assert [cell.strip() for cell in table[3].split("|")[1:-1]] == row
    assert len(set(map(len, table))) == 1
    with closing(sqlite3.connect(path)) as connection:
        assert connection.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
    # The member removes its copy a moment after the last of it was sent.
    block_until("no copy left", lambda: not [*server.data_dir.glob("*backup*")])


def test_a_backup_can_go_through_a_pipe(ctl: Ctl, server: CoordinatorProcess) -> None:
    """With - or /dev/stdout only the backup goes to stdout; messages go to stderr."""
    for target in ("-", "/dev/stdout"):
        done = subprocess.run(
            ctl.command("snapshot", "save", target),
            capture_output=True,
            env=environment(ctl.endpoint),
            check=True,
        )
        digest = hashlib.sha256(done.stdout[:-32]).hexdigest()
        assert done.stdout[-32:].hex() == digest
        assert f"sha256 {digest}, verified" in done.stderr.decode()
    assert ctl.ok("snapshot", "status", "-", stdin=done.stdout).startswith(digest)


def test_a_backup_under_load_restores(tmp_path: Path) -> None:
    """Writes acknowledged before a backup survive a restore; what was held does not."""
    stop = threading.Event()
    answered: dict[str, int] = {}

    def load(url: str, name: str) -> None:
        with Client(url) as client:
            number = 0
            while not stop.is_set():
                client.kv.put(f"load/{name}", str(number))
                answered[name] = number
                number += 1

    with running(tmp_path / "old") as old, Client(old.url) as client:
        ctl = Ctl(f"127.0.0.1:{old.port}")
        threads = [threading.Thread(target=load, args=(old.url, str(n))) for n in range(3)]
        for thread in threads:
            thread.start()
        try:
            held = client.locks.lock("backup", ttl=60)
            held.acquire()  # Never given back: its cluster will be gone.
            client.kv.put("guarded", "1", guard=held)
            while len(answered) < 3:
                client.cluster.ping()
            before = dict(answered)
            ctl.ok("snapshot", "save", str(tmp_path / "backup.db"))
            stop.set()
            for thread in threads:
                thread.join()
            # The same endpoint, the same client, which still believes that it holds the lock.
            output = ctl.ok(
                "snapshot", "restore", str(tmp_path / "backup.db"), "--data-dir",
                str(tmp_path / "new"),
            )  # fmt: skip
            assert "sessions have ended" in output
            old.kill()
            with (
                running(tmp_path / "new", port=old.port, options=["--skip-recovery-wait"]) as new,
                Client(new.url) as later,
            ):
                for name, number in before.items():
                    found = later.kv.get(f"load/{name}")
                    assert found is not None
                    assert int(found.value) >= number
                with pytest.raises(CoordinatorError):
                    later.kv.put("guarded", "2", guard=held)
                with pytest.raises((ClusterMismatch, CoordinatorError)):
                    client.kv.put("guarded", "3", guard=held)
                with later.locks.lock("backup") as again:
                    assert again.token > held.token + 1000
                    later.kv.put("guarded", "4", guard=again)
                kept = later.kv.get("guarded")
                assert kept is not None
                assert kept.value == b"4"
        finally:
            stop.set()


def refusal(capsys: pytest.CaptureFixture[str], *args: str) -> tuple[int, str]:
    """Run coordctl in this process; gives its exit code and its one line of error."""
    status = coordctl.main(args)
    output = capsys.readouterr()
    assert output.out == ""
    error = output.err.partition("Usage: coordctl ")[0]
    assert error.count("\n") == 1, output.err
    return status, error


def test_a_damaged_backup_is_rejected(
    capsys: pytest.CaptureFixture[str], backup: Path, tmp_path: Path
) -> None:
    """`status` and `restore` reject a flipped bit anywhere, and `restore` creates nothing."""
    content = backup.read_bytes()
    rng = random.Random(3)
    target = str(tmp_path / "new")
    for _ in range(3):
        altered = bytearray(content)
        altered[rng.randrange(len(altered))] ^= 1 << rng.randrange(8)
        backup.write_bytes(altered)
        for args in (("status",), ("restore", "--data-dir", target)):
            status, output = refusal(capsys, "snapshot", args[0], str(backup), *args[1:])
            assert status == 1
            assert output.startswith("Error: ")
    assert not (tmp_path / "new").exists()


def test_restore_to_a_revision_matches_its_dry_run(
    ctl: Ctl, server: CoordinatorProcess, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    """A dry run finds the backup in a folder, lists the keys that would differ, and writes nothing;
    the restore does what it announced."""
    with Client(server.url) as client:
        revision = client.kv.put("undo/deleted", "1").revision
        client.kv.delete("undo/deleted")
        client.kv.put("undo/later", "1")
        client.kv.put("key/1", "later")
    folder, target = tmp_path / "backups", tmp_path / "new"
    folder.mkdir()
    ctl.ok("snapshot", "save", str(folder / "one.db"))
    words = ["snapshot", "restore", str(folder), "--to", str(revision), "--data-dir", str(target)]
    assert coordctl.main([*words, "--dry-run", "-w", "json"]) == 0
    plan = json.loads(capsys.readouterr().out)
    named = {kind: [b64decode(key) for key in plan[kind]] for kind in ("back", "former", "gone")}
    assert named == {"back": [b"undo/deleted"], "former": [b"key/1"], "gone": [b"undo/later"]}
    assert not target.exists()
    assert coordctl.main([*words, "--dry-run"]) == 0
    assert "1 keys are restored\n  + undo/deleted\n" in capsys.readouterr().out
    assert coordctl.main(words) == 0
    assert f"the state of revision {revision}" in capsys.readouterr().out
    with closing(sqlite3.connect(target / "state.db")) as connection:
        keys = {key for (key,) in connection.execute("SELECT key FROM versions WHERE space = 0")}
    assert b"undo/deleted" in keys
    assert b"undo/later" not in keys
    for wrong in ("999999999", "1000h", "soon"):
        status, output = refusal(capsys, "snapshot", "restore", str(folder), "--to", wrong)
        assert status in (1, 128)
        assert "--to: " in output


def test_a_folder_is_restored_from_after_earlier_restores(
    server: CoordinatorProcess, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """With the backups of a cluster and of its restores in one folder, the newest is chosen, or the
    one that covers --to. If clusters ran side by side or are unrelated, the candidates are listed.
    """
    folder = tmp_path / "backups"
    folder.mkdir()

    def save(url: str, name: str) -> tuple[str, int]:
        with Client(url) as client:
            revision = client.kv.put("life", name).revision
            client.cluster.snapshot(folder / name)
        return str(folder / name), revision

    def chosen(*options: str) -> tuple[str, int]:
        capsys.readouterr()
        words = ["snapshot", "restore", str(folder), "--dry-run", "-w", "json", *options]
        assert coordctl.main(words) == 0
        plan = json.loads(capsys.readouterr().out)
        return plan["file"], plan["revision"]

    points = [save(server.url, "first.db")]
    for name in ("second", "third"):
        directory = tmp_path / name
        assert (
            coordctl.main(["snapshot", "restore", str(folder), "--data-dir", str(directory)]) == 0
        )
        with CoordinatorProcess(directory) as restored:
            points.append(save(restored.url, f"{name}.db"))
        assert chosen() == points[-1]
    for file, revision in points:
        assert chosen("--to", str(revision)) == (file, revision)
        saved = datetime.fromtimestamp(read_history(Path(file)).saved_ms / 1000, UTC)
        assert chosen("--to", saved.isoformat())[0] == file

    beside, _ = save(server.url, "beside.db")
    status, output = refusal(capsys, "snapshot", "restore", str(folder), "--dry-run")
    assert status == 1
    assert all(text in output for text in ("at the same time", beside, points[-1][0]))
    with running() as other:
        unrelated, _ = save(other.url, "unrelated.db")
    for options in ((), ("--to", str(points[-1][1]))):
        status, output = refusal(capsys, "snapshot", "restore", str(folder), "--dry-run", *options)
        assert status == 1
        assert all(file in output for file in (unrelated, beside, points[-1][0]))


def test_members_are_restored_from_one_file(ctl: Ctl, backup: Path, tmp_path: Path) -> None:
    """Members restored with the same --initial-cluster belong to one new cluster."""
    cluster = "a=http://10.0.0.1:2380,b=http://10.0.0.2:2380"
    created = []
    for number, name in enumerate("ab", 1):
        output = ctl.ok(
            "snapshot", "restore", str(backup), "--data-dir", str(tmp_path / name), "--name", name,
            "--initial-cluster", cluster, "--initial-cluster-token", "again",
            "--initial-advertise-peer-urls", f"http://10.0.0.{number}:2380", "-w", "json",
        )  # fmt: skip
        created.append(json.loads(output))
    assert created[0]["cluster"] == created[1]["cluster"]
    assert created[0]["member"] != created[1]["member"]
    assert created[0]["revision"] == created[1]["revision"] >= read_history(backup).revision


def test_a_restored_cluster_runs(ctl: Ctl, backup: Path, tmp_path: Path) -> None:
    """Three members restored from one file find each other and serve its contents."""
    ports = {name: free_port() for name in "abc"}
    cluster = ",".join(f"{name}=http://127.0.0.1:{port}" for name, port in ports.items())
    members = []
    for name, port in ports.items():
        url = f"http://127.0.0.1:{port}"
        ctl.ok(
            "snapshot", "restore", str(backup), "--data-dir", str(tmp_path / name), "--name", name,
            "--initial-cluster", cluster, "--initial-advertise-peer-urls", url,
        )  # fmt: skip
        options = ["--name", name, "--listen-peer-urls", url]
        members.append(CoordinatorProcess(tmp_path / name, options=options))
    starting = [threading.Thread(target=member.start) for member in members]
    for thread in starting:
        thread.start()
    try:
        for thread in starting:
            thread.join()
        with Client(*(member.url for member in members)) as client:
            found = client.kv.get("key/7")
            assert found is not None
            assert found.value == b"27"
            assert client.kv.put("key/7", "on").revision > found.mod_revision + 1000
            assert sorted(one.name for one in client.cluster.members()) == ["a", "b", "c"]
    finally:
        for member in members:
            member.kill()


def test_a_backup_is_restored_into_a_shared_log(ctl: Ctl, backup: Path) -> None:
    """With `--engine` a backup becomes the state of the replicas, once; member flags are
    rejected."""
    log = ("--engine", "etcd", "--etcd-endpoints", f"http://{ctl.endpoint}")
    restored = ctl.ok("snapshot", "restore", str(backup), *log)
    assert "into the shared log" in restored
    for more, why in (
        ((), "already contains a cluster"),
        (("--data-dir", "x"), "do not need this flag"),
    ):
        refused = ctl.run("snapshot", "restore", str(backup), *log, *more)
        assert (refused.returncode != 0, why in refused.stderr) == (True, True), refused
    with running(options=[*log, "--name", "replica"]) as replica, Client(replica.url) as client:
        value = client.kv.get("key/7")
        assert value is not None
        assert value.value == b"27"
        assert client.kv.put("key/7", "on").revision > value.mod_revision + 1000
        assert client.cluster.status().engine == "etcd"


def test_snapshot_errors_are_one_line(
    server: CoordinatorProcess,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
    backup: Path,
    tmp_path: Path,
) -> None:
    """Every refusal is one line that says why."""
    monkeypatch.setenv("COORDCTL_ENDPOINTS", server.url)
    etcd = tmp_path / "etcd.db"
    etcd.write_bytes(bytes(16) + bytes.fromhex("edda0ced") + bytes(40_000))
    (tmp_path / "full").mkdir()
    (tmp_path / "full" / "thesis.txt").write_text("do not touch")
    path, new = str(backup), str(tmp_path / "new")
    for args, text in (
        (("save",), "missing argument <file>"),
        (
            ("save", str(tmp_path / "nowhere" / "b.db")),
            f"cannot write {tmp_path / 'nowhere' / 'b.db'}: No such file",
        ),
        (("status", str(tmp_path / "nowhere")), "No such file"),
        (("status", str(etcd)), "is an etcd snapshot"),
        (("status", path, "-w", "xml"), "xml"),
        (("restore", path, "--wal-dir", new), "the log is kept in the data directory"),
        (("restore", path, "--name", str(tmp_path / "no" / "name")), "name.coordinator"),
        (("restore", str(etcd), "--data-dir", new), "is an etcd snapshot"),
        (("restore", path, "--data-dir", str(tmp_path / "full")), "is not empty"),
        (("restore", path, "--data-dir", new, "--skip-hash-check"), "is not supported"),
        (
            ("restore", path, "--data-dir", new, "--initial-cluster", "a=http://h:1"),
            "couldn't find local name",
        ),
        (("restore", path, "--data-dir", str(tmp_path / "no" / "way")), "does not exist"),
    ):
        status, output = refusal(capsys, "snapshot", *args)
        assert status != 0, args
        assert text in output, (args, output)
    assert not (tmp_path / "new").exists()
