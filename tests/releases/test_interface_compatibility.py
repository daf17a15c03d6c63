"""The current program interprets requests, calls and flags as released versions did."""

from __future__ import annotations

import importlib
import json
import re
from pathlib import Path

import pytest

from coordinator.domains import DOMAINS
from coordinator_sdk.protocol.requests import ChangeRequest, tagged_requests
from tests.releases.answers import missing
from tests.releases.released import FORMATS, ROOT, Release, release_of, run
from tests.releases.reworded import reworded
from tests.releases.sdk_names import Graph, undeclared, vanished

pytestmark = [pytest.mark.process, pytest.mark.slow]

CHANGED_DEFAULTS: dict[str, str] = {}
"""The new defaults that differ from the last release on purpose, as the changelog announces."""

SURFACE = str(Path(__file__).with_name("surface.py"))
SDK_NAMES = str(Path(__file__).with_name("sdk_names.py"))
FIELDS = """
import json
from coordinator.domains import DOMAINS
from coordinator_sdk.protocol.requests import ChangeRequest, tagged_requests

print(json.dumps({
    kind.__struct_config__.tag: kind.__struct_fields__ for kind in tagged_requests(ChangeRequest)
}))
"""
PICKLE = """
import pickle
from coordinator_sdk import ConfigVersion, Event, KeyValue, NewMessage, RetryPolicy
from coordinator_sdk._streaming.key_events import SyntheticEvent
from coordinator_sdk.cluster import SnapshotInfo

record = KeyValue(b"k", b"v", 2, 2, 1, 0)
values = [Event(0, record), SyntheticEvent(1, record), NewMessage("t", "m"), ConfigVersion("c")]
values += [SnapshotInfo(1, "0", 2), RetryPolicy()]
print(pickle.dumps(values).hex())
print(values)
"""


def test_retries_are_compared_by_the_released_fields() -> None:
    """A member distinguishes a retry from a new request by the fields of format 2, even if the
    request has gained more. Otherwise some members would reject a retry during an upgrade while
    others answer it."""
    assert DOMAINS
    done = release_of(2).run("-c", FIELDS)
    assert done.returncode == 0, done.stderr
    released = {tag: tuple(fields) for tag, fields in json.loads(done.stdout).items()}
    compared = {}
    for kind in tagged_requests(ChangeRequest):
        fields = kind.__struct_fields__
        compared[kind.__struct_config__.tag] = fields[: len(fields) - kind.later_fields]
    assert {tag: compared[tag] for tag in released} == released


def test_sdk_calls_flags_and_errors_stay_compatible() -> None:
    """SDK calls accept the arguments of the last release and require no more; structs grow only at
    their ends; flags, settings and errors mean the same."""
    release = release_of(max(FORMATS))
    runs = [release.run(SURFACE), run(SURFACE)]
    assert [one.stderr for one in runs if one.returncode] == []
    before, after = (json.loads(reworded(one.stdout)) for one in runs)
    before["settings"][0].update(CHANGED_DEFAULTS)
    assert len(before) > 1000
    assert before.keys() - after.keys() == set()
    changed = [
        f"{name}: {part} was {how}"
        for name, (accepts, _) in before.items()
        for part, how in accepts.items()
        if after[name][0].get(part) != how
    ]
    demanded = [
        f"{name} demands {part}"
        for name, (_, demands) in before.items()
        for part in after[name][1]
        if part not in demands
    ]
    assert [*changed, *demanded] == []


@pytest.fixture(scope="module")
def current_names() -> Graph:
    """Return the names of the current SDK."""
    done = run(SDK_NAMES, "--imported")
    assert done.returncode == 0, done.stderr
    graph: Graph = json.loads(done.stdout)
    return graph


def test_no_sdk_name_vanishes(release: Release, current_names: Graph) -> None:
    """Every name without an underscore that a release's SDK offered still exists: in its modules,
    in their classes, and in the classes that those return."""
    done = release.run(SDK_NAMES)
    assert done.returncode == 0, done.stderr
    released = json.loads(done.stdout)
    assert "revoke" in released["coordinator_sdk.leases:Lease"]
    assert vanished(released, current_names) == []


def test_new_sdk_names_are_declared() -> None:
    """A released name stays for good, so none is added by accident. A module's new name is in its
    ``__all__``, and a class's is in the manual; plumbing starts with an underscore. The protocol's
    structs are exempt, because they mirror the server's operations."""
    pages = [*ROOT.glob("docs/**/*.md"), ROOT / "README.md", ROOT / "sdk/README.md"]
    code = re.findall(r"`+[^`]+`+", "\n".join(page.read_text(encoding="utf-8") for page in pages))
    documented = set(re.findall(r"\w+", " ".join(code)))

    def is_declared(node: str, name: str) -> bool:
        if node.startswith("coordinator_sdk.protocol"):
            return True
        if ":" in node:
            return name in documented
        return name in getattr(importlib.import_module(node), "__all__", ())

    released, current = release_of(max(FORMATS)).run(SDK_NAMES), run(SDK_NAMES)
    assert (released.stderr, current.stderr) == ("", "")
    assert undeclared(json.loads(released.stdout), json.loads(current.stdout), is_declared) == []


def test_an_undeclared_name_is_found_wherever_it_is_added() -> None:
    """It may be in a module, in a new module, in a class that was moved, or in a new class."""
    before: Graph = {"sdk": {"open": ["sdk._a:Old"]}, "sdk._a:Old": {"read": []}}
    after: Graph = {
        "sdk": {"open": ["sdk._b:Old"], "LIMIT": [], "declared": ["sdk._b:New"]},
        "sdk.more": {"helper": []},
        "sdk._b:Old": {"read": [], "attach": []},
        "sdk._b:New": {"state": []},
    }
    assert undeclared(before, after, lambda _, name: name == "declared") == [
        "sdk.LIMIT",
        "sdk._b:New.state",
        "sdk._b:Old.attach",
        "sdk.more.helper",
    ]


def test_pickles_of_the_last_release_load() -> None:
    """Values keep their type through a pickle, even if their private module has moved."""
    released = release_of(max(FORMATS)).run("-c", PICKLE)
    assert released.returncode == 0, released.stderr
    pickled, shown = released.stdout.splitlines()
    loaded = run("-c", "import pickle; print(pickle.loads(bytes.fromhex(input())))", stdin=pickled)
    assert (loaded.stderr, loaded.stdout.strip()) == ("", shown)


def test_a_private_class_may_be_renamed_but_keeps_its_names() -> None:
    """A class is identified by how a program reaches it, not by its own name."""
    before: Graph = {"sdk": {"open": ["sdk._a:Old"]}, "sdk._a:Old": {"read": [], "close": []}}
    after: Graph = {"sdk": {"open": ["sdk._b:New"]}, "sdk._b:New": {"read": []}}
    assert vanished(before, after) == ["sdk.open.close"]


def test_which_response_differences_count_as_changes() -> None:
    """Between releases of one format every number and field counts, except those that vary between
    runs; otherwise only fields that are missing or have become something else."""
    known = {"tries": 5, "count": "2", "revision": 7, "created_ms": 1798147529837, "why": "it is 7"}
    assert missing(known, known | {"revision": 9, "created_ms": 1798147560185}, exact=True) == []
    for change in ({"tries": 4}, {"count": "3"}, {"added": 1}):
        assert len(missing(known, known | change, exact=True)) == 1
        assert missing(known, known | change) == []
    for other in ({"why": "it was 7"}, {"tries": None}, {"tries": True}):
        assert len(missing(known, known | other)) == 1
    assert missing(known, {"tries": 5}) == [
        f"/{name}: gone" for name in sorted(known) if name != "tries"
    ]
    assert missing([1, 2], [1]) == [": 2 items before, 1 now"]
