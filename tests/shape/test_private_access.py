"""No package uses the private attributes of another SDK package, beyond a declared interface.

A package is a folder or module at the top of the SDK; all of ``coordinator/`` counts as one more.
The check reads syntax trees and infers no types. A receiver that is named after a class, such as
``self._client``, is taken to be of that class. Any other access counts as foreign if only other
packages define the name. A package may use what its classes inherit.
"""

import ast
import functools
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from tests.shape.source import ROOT, Source, files, parse

SDK = "sdk/coordinator_sdk/"
SERVER = "coordinator"
ANY = "*"


class Allowed(NamedTuple):
    """Packages that may use some private names, both separated by spaces, and the reason."""

    users: str
    names: str
    reason: str


INTERFACE = [
    Allowed(
        "sync _blocking",
        ANY,
        "The synchronous wrappers are the other half of the objects that they wrap.",
    ),
    Allowed(
        "_grants consumers jobs services signals",
        "_borrow _live _open _in_next_cluster _keep _in_use _users _end _close_in_background "
        "_explain _releases _connection _is_lost_early _registrations",
        "What is attached to a session borrows it, keeps it open and reports its loss.",
    ),
    Allowed(
        "cache config contrib services testing web",
        "_connection _further_connection _endpoints _reporter",
        "These ask their client for its current connection, which a fork replaces, and settings.",
    ),
    Allowed(
        "client _parts",
        "_make_part _make_connection _connection _client _start_over _start_workers "
        "_stop_workers _settle _remind_later _close _answers",
        "The client creates its parts and runs their life cycle.",
    ),
    Allowed(
        "_by_name services transports",
        "_pick_if_known _not_known_error _record_unreachable _record_response _record_success "
        "_abandon _pick_owner _no_owner_error",
        "The gRPC and HTTP adapters report each attempt to the picker.",
    ),
    Allowed(
        "_by_name services",
        "_borrow_copy _save_copies",
        "Transports, adapters and channels borrow the copies of their client.",
    ),
    Allowed(
        "_parts",
        "_registrations _stays_registered _live_sessions _dependents _is_dedicated _title",
        "A dropped client lists what it holds.",
    ),
    Allowed(
        "locks", "_set_loss _mark_seen", "Programs see the event of a reentrant lock, but not this."
    ),
    Allowed("locks", "_lost_locks", "A fork or a new event loop forgets them with the sessions."),
    Allowed("picker", "_awaits_worker", "Calls by name share this rule with the agent's DNS."),
    Allowed(SERVER, "_can_take_over", "The agent's DNS shares this rule with calls by name."),
    Allowed("picker", "_receives_traffic", "Calls by name share this rule with DNS and the agent."),
    Allowed(
        "topics", "_connection _in_next_cluster", "Handlers follow sessions to a restored cluster."
    ),
    Allowed("_connection services", "_jump_over", "The greeting says what a failover has lost."),
    Allowed("config", "_copy _task _cluster", "A followed document is built on a local copy."),
    Allowed("_connection", "_path _read_file", "A connection follows its credential's file."),
    Allowed("sessions", "_is_in_use _make_cancel", "A session asks its grants before it ends."),
    Allowed(
        "web",
        "_check_workers _answers",
        "An application starts its workers after it has connected.",
    ),
    Allowed("_workers", "_end_parts _leave_will", "SIGTERM ends a client without closing it."),
    Allowed("_base", "_factory", "A decorator creates a new grant for each call."),
    Allowed(
        "testing",
        "_title _dependents _rotation _worker _lanes _repeat _close",
        "Test tools inspect what a client holds and runs.",
    ),
    Allowed(
        "_internal",
        "_connection _reporter _end _set_failure _describe _ticket _client",
        "This module is the interface for the agent and the CLI.",
    ),
    Allowed(SERVER, "_internal", "The agent and the CLI reach the SDK's objects only through it."),
    Allowed(
        SERVER,
        "_base.health _connection.process _grants.grants _workers.registry consumers._settings "
        "protocol._cron protocol._filters protocol._topic_names _read_by_record "
        "config._document_type config._unknown_fields web._run_channel "
        "protocol._owners _TICKET_WITH_PARTS _WITHDRAWN "
        "_FAILED _refusal_reason _SDK_TICKET _SESSION_ENDED _TICKET_AFTER_FAILURE _with_source",
        "Defaults, types and functions are imported where needed, to keep startup fast.",
    ),
]


class Access(NamedTuple):
    """One use of another package's private name."""

    user: str
    name: str
    place: str


def package_of(path: str) -> str:
    if not path.startswith(SDK):
        return SERVER
    return path.removeprefix(SDK).partition("/")[0].removesuffix(".py")


def is_private(name: str) -> bool:
    return name.startswith("_") and not name.endswith("__")


def last_name(node: ast.expr) -> str:
    """Return the name in which an expression ends, such as ``Base`` of ``module.Base[T]``."""
    if isinstance(node, ast.Subscript):
        return last_name(node.value)
    if isinstance(node, ast.Call):
        return last_name(node.func)
    return node.attr if isinstance(node, ast.Attribute) else getattr(node, "id", "")


def members_of(kind: ast.ClassDef) -> set[str]:
    """Return the names that a class defines in its body, or assigns through ``self``."""
    names = set()
    for statement in kind.body:
        match statement:
            case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name):
                names.add(name)
            case ast.AnnAssign(target=ast.Name(id=name)) | ast.Assign(targets=[ast.Name(id=name)]):
                names.add(name)
    for node in ast.walk(kind):
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store):
            names.update([node.attr] if last_name(node.value) == "self" else [])
    return names


class Members:
    """Which classes have which attributes, and which packages inherit from them."""

    def __init__(self, sources: Iterable[Source]) -> None:
        self._definers = defaultdict[str, set[tuple[str, str]]](set)
        """The package and name of each class that defines an attribute."""
        self._bases = defaultdict[str, set[str]](set)
        """The names of the classes from which a package inherits, directly or not."""
        parents = defaultdict[str, set[str]](set)
        for source in sources:
            package = package_of(source.path)
            for kind in (node for node in source.tree.body if isinstance(node, ast.ClassDef)):
                parents[kind.name].update(map(last_name, kind.bases))
                self._bases[package].update(map(last_name, kind.bases))
                for name in members_of(kind):
                    self._definers[name].add((package, kind.name))
        for bases in self._bases.values():
            while more := {parent for base in bases for parent in parents[base]} - bases:
                bases |= more

    def is_foreign(self, node: ast.Attribute, user: str) -> bool:
        """Return whether an attribute belongs to an SDK package other than the one that uses it."""
        definers, receiver = self._definers[node.attr], last_name(node.value).replace("_", "")
        namesakes = {each for each in definers if receiver and each[1].lower().endswith(receiver)}
        owners = namesakes or definers
        is_own = any(package == user or kind in self._bases[user] for package, kind in owners)
        return not is_own and any(package != SERVER for package, _ in owners)


def private_imports(node: ast.ImportFrom) -> Iterator[str]:
    """Yield the private SDK modules or names that a statement imports."""
    root, _, module = (node.module or "").partition(".")
    if root == "coordinator_sdk":
        if any(map(is_private, module.split("."))):
            yield module
        else:
            yield from (alias.name for alias in node.names if is_private(alias.name))


def foreign_accesses(sources: list[Source]) -> list[Access]:
    """Find the uses of other packages' private attributes, and the server's private imports."""
    members, found = Members(sources), []
    for source in sources:
        user = package_of(source.path)
        for node in ast.walk(source.tree):
            if isinstance(node, ast.ImportFrom) and user == SERVER:
                names = list(private_imports(node))
            elif isinstance(node, ast.Attribute) and is_private(node.attr):
                is_self = last_name(node.value) in ("self", "cls", "super")
                names = [node.attr] if not is_self and members.is_foreign(node, user) else []
            else:
                continue
            found += [Access(user, name, f"{source.path}:{node.lineno}") for name in names]
    return found


@functools.cache
def product_accesses() -> list[Access]:
    paths = [path for path in files() if path.endswith(".py")]
    programs = [path for path in paths if path.startswith("coordinator/")]
    users = [path for path in programs if b"coordinator_sdk" in (ROOT / path).read_bytes()]
    return foreign_accesses(
        [parse(path) for path in paths if path.startswith(SDK) or path in users]
    )


def covers(entry: Allowed, access: Access) -> bool:
    is_named = entry.names == ANY or access.name in entry.names.split()
    return is_named and access.user in entry.users.split()


def undeclared(accesses: list[Access], interface: list[Allowed]) -> list[Access]:
    return [access for access in accesses if not any(covers(e, access) for e in interface)]


def unused(accesses: list[Access], interface: list[Allowed]) -> list[str]:
    """Return the users and names that an entry lists without need."""
    words = []
    for entry in interface:
        covered = [access for access in accesses if covers(entry, access)]
        used = {ANY, *(access.user for access in covered), *(access.name for access in covered)}
        words += [word for word in f"{entry.users} {entry.names}".split() if word not in used]
    return words


def test_private_names_of_other_packages_are_declared():
    """Give a member of a private class a plain name; the agent and the CLI use ``_internal``."""
    assert undeclared(product_accesses(), INTERFACE) == []


def test_everything_declared_is_used():
    assert unused(product_accesses(), INTERFACE) == []


def test_foreign_accesses_are_found_and_compared_with_the_interface():
    texts = {
        f"{SDK}client.py": "class Client:\n def f(self): self._connection = self._secret = 1",
        f"{SDK}_parts/part.py": "class Part:\n _namespace: str",
        f"{SDK}kv/a.py": "class KV(Part):\n _connection = 1\n def f(self): self._namespace",
        f"{SDK}kv/b.py": "kv._connection, other._namespace, sys._getframe, x._secret, "
        "x._client._connection",
        "coordinator/cli/a.py": "from coordinator_sdk._parts import part\nclient._connection",
    }
    found = foreign_accesses([Source(path, text, ast.parse(text)) for path, text in texts.items()])
    assert sorted(access[:2] for access in found) == [
        (SERVER, "_connection"),
        (SERVER, "_parts"),
        ("kv", "_connection"),
        ("kv", "_secret"),
    ]
    interface = [Allowed("kv web", "_connection _gone", ""), Allowed(SERVER, ANY, "")]
    assert [access.name for access in undeclared(found, interface)] == ["_secret"]
    assert unused(found, interface) == ["web", "_gone"]
