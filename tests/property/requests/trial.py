"""Runs one seed: requests over a WebSocket, time that passes, and restarts.

The member must stay up, answer nothing with ``internal``, contain no exception, and restart with
the state that it had.

A seed does not fix the run, because requests copy the random IDs and the real times in the member's
answers. A violation therefore lists the last requests.
"""

import asyncio
import random
import socket
from collections import Counter, deque
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from unittest.mock import patch

import msgspec
from msgspec import Struct
from websockets.asyncio.client import connect

from coordinator.api.login.caller import Caller
from coordinator.api.registry import Change, Live
from coordinator.node.node import Node
from coordinator.state.keyspace.records import SYSTEM
from coordinator.state.machine.machine import Machine
from coordinator.testing import EmbeddedMember
from coordinator_sdk.errors import Internal, InvalidRequest, Unauthenticated
from coordinator_sdk.protocol.auth import ApiKeyCreate, Reauthenticate
from coordinator_sdk.protocol.codec import CODECS
from coordinator_sdk.protocol.frames import Failure, Result
from coordinator_sdk.protocol.kv import Range
from coordinator_sdk.protocol.requests import answer_of
from coordinator_sdk.protocol.sessions import SessionOpen
from tests.property.requests.generator import RequestGenerator, family_of
from tests.property.requests.values import DAY_MS, DURATIONS_MS
from tests.support.raw_clients import Socket

ANSWER_SECONDS = 30
"""After this long without an answer, the member counts as hung."""
FAMILY_ROUNDS = 50
DWELL_STEPS = 250
DWELL_SHARE = 0.65
TIME_SHARE = 0.02
RESTART_SHARE = 0.003


class Violation(AssertionError):
    """The member has broken a property."""


@dataclass
class Coverage:
    """How many valid requests of each operation were sent, and how many succeeded."""

    sent: Counter[str] = field(default_factory=Counter)
    succeeded: Counter[str] = field(default_factory=Counter)
    operations: set[str] = field(default_factory=set)
    restarts: int = 0


class Trial:
    """One member in one directory, and one client."""

    def __init__(self, seed: int, folder: Path, coverage: Coverage) -> None:
        self._seed = seed
        self._rng = random.Random(seed)
        self._folder = folder
        self._coverage = coverage
        self._history: deque[str] = deque(maxlen=12)
        self._unanswered: dict[int, Struct] = {}
        self._generator = RequestGenerator(
            self._rng, lambda: (self._node.replica.wall_ms, self._node.revision)
        )
        self._growth: Counter[type[Struct]] = Counter()
        """How many records each operation has created, less those that it has deleted."""
        self._closed_port = self._key = 0
        self._loaded_state: dict[str, Any] = {}

    async def run(self, steps: int, only: str = "") -> None:
        """Take that many steps, with the operations whose tag begins with ``only``.

        Raises:
            Violation: It names the seed and the last steps.
        """
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))  # Bound but not listening: connections are refused.
            self._closed_port = closed.getsockname()[1]
            await self._start()
            try:
                await self._take_steps(steps, only)
            except Exception as error:
                cause = self._node.failure or error
                last = "\n  ".join(self._history)
                raise Violation(f"seed {self._seed}: {cause!r}, after:\n  {last}") from cause
            finally:
                self._socket.inner.transport.abort()
                await self._member.stop()

    async def _take_steps(self, steps: int, only: str) -> None:
        rng, operations = self._rng, self._dispatcher.operations
        kinds = [kind for kind in operations if _tag(kind).startswith(only)]
        self._coverage.operations |= set(map(_tag, kinds))
        # Besides all operations in turn, a run dwells on a few families, to reach deep states.
        changes = [  # Except those that hash a password, which takes as long as 100 others.
            kind for kind in kinds if getattr(operations[kind], "prepare_secrets", True) is None
        ]
        turn: list[type[Struct]] = []
        for step in range(steps):
            if step % DWELL_STEPS == 0:
                families = {family_of(rng.choice(changes)) for _ in range(2)}
                families |= {"topics"} if "consumers" in families else set()
                favourites = [kind for kind in changes if family_of(kind) in families]
            turn = turn or rng.sample(kinds, len(kinds))
            async with asyncio.timeout(ANSWER_SECONDS):
                if (chance := rng.random()) < RESTART_SHARE:
                    await self._restart()
                elif chance < TIME_SHARE:
                    await self._pass_time(rng.choice(DURATIONS_MS))
                elif chance < DWELL_SHARE:
                    await self._dwell(favourites)
                else:
                    await self._request(turn.pop())
            self._check_member()
        await self._send_the_rest(kinds)
        async with asyncio.timeout(ANSWER_SECONDS):
            await self._pass_time(400 * DAY_MS)
            await self._restart()
        self._check_member()

    async def _send_the_rest(self, kinds: list[type[Struct]]) -> None:
        """Send the operations that no step has sent; some need an id from an earlier answer."""
        for kind in kinds:
            family = [each for each in kinds if family_of(each) == family_of(kind)]
            for each in family * FAMILY_ROUNDS:
                if not self._coverage.sent[_tag(kind)]:
                    async with asyncio.timeout(ANSWER_SECONDS):
                        await self._request(each)

    def _check_member(self) -> None:
        assert self._node.failure is None, "the member has stopped"
        assert not self._node.containment.failures, str(self._node.containment.failures[0])

    # ------------------------------------------------------------- requests

    async def _dwell(self, kinds: list[type[Struct]]) -> None:
        """Send one of these operations; mostly one that creates records, to build up state."""
        weights = [
            3 if self._growth[kind] > 0 else 0.5 if self._growth[kind] else 1.5 for kind in kinds
        ]
        (kind,) = self._rng.choices(kinds, weights)
        records = self._node.keyspace.stores[SYSTEM]
        before = records.count(b"", None)
        await self._request(kind)
        self._growth[kind] += records.count(b"", None) - before

    async def _request(self, kind: type[Struct]) -> None:
        check = self._dispatcher.checks.of(kind)

        def confine_and_check(request: Struct) -> None:
            self._confine(request)
            if check is not None:
                check(request)
            if len(msgspec.msgpack.encode(request)) > self._dispatcher.limits.request_bytes:
                raise InvalidRequest("the request is too large")

        request = self._generator.valid(kind, confine_and_check)
        if request is None:
            return
        self._coverage.sent[_tag(kind)] += 1
        operation = self._dispatcher.operations[kind]
        if isinstance(operation, Live):  # It may be answered much later, or never.
            await self._send(request)
            request = Range(b"a", count_only=True)
        answer = await self._call(request)
        if isinstance(answer, Failure) and answer.code == Unauthenticated.code:
            await self._log_in()
        elif isinstance(operation, Change) and self._node.machine.auth.enabled:
            await self._log_in()  # The change may have taken the caller's rights.

    def _confine(self, request: Any) -> None:
        """Keep the member from dialling anybody else, and from losing its quorum."""
        if getattr(request, "peer_urls", None):
            request.peer_urls = [f"http://127.0.0.1:{self._closed_port}"]
        if getattr(request, "probe", None):
            request.address, request.port = "127.0.0.1", self._closed_port
        if hasattr(request, "is_learner"):
            request.is_learner = True

    async def _send(self, request: Struct) -> int:
        self._history.append(_shown(request))
        (id,) = await self._socket.send(request, floor=self._socket.next_id)
        self._unanswered[id] = request
        return id

    async def _call(self, request: Struct) -> Result | Failure:
        """Send a request, and check all that arrives until its answer."""
        id = await self._send(request)
        while True:
            item = await self._socket.item()
            if not isinstance(item, Result | Failure):
                continue
            asked: Any = self._unanswered.pop(item.id, None)
            if isinstance(item, Failure):
                assert item.code != Internal.code, f"{_shown(asked)} got {item}"
            elif asked is not None:
                kind = answer_of(type(asked))
                result = kind and self._socket.codec.decode_value(item.result, kind)
                self._generator.learn(asked, result)
                self._coverage.succeeded[_tag(type(asked))] += 1
            if item.id == id:
                return item

    async def _log_in(self) -> None:
        """Continue as root, once a request has turned authentication on."""
        auth = self._node.machine.auth
        if auth.enabled and (self._key not in auth.api_keys or not self._is_logged_in()):
            await self._call(Reauthenticate(await self._new_root_key()))

    async def _new_root_key(self) -> str:
        root = Caller("root", "127.0.0.1:1", auth_revision=self._node.machine.auth.revision)
        _, created = await self._dispatcher.call(ApiKeyCreate("root"), root)
        self._key = created.key
        return created.secret

    def _is_logged_in(self) -> bool:
        return all(each.caller.actor == "root" for each in self._member._serving.websockets)

    # ------------------------------------------------------------- time and restarts

    async def _pass_time(self, duration_ms: int) -> None:
        self._history.append(f"{duration_ms} ms pass")
        leases = self._node.keyspace.leases.by_id
        renewed = [lease for lease in leases if self._rng.random() < 0.9]
        await self._node.pass_time(duration_ms, renewed)
        await self._node.pass_time(1000, renewed)  # What has just been planned comes due.
        app: Any = self._member._server.config.app
        await app.state.totals.catch_up()
        app.state.metrics.render()
        await self._call(SessionOpen(3_600_000))

    async def _restart(self) -> None:
        is_crash = self._rng.random() < 0.5
        self._history.append("crash and restart" if is_crash else "restart")
        before = self._node.machine
        self._socket.inner.transport.abort()
        await (self._member.kill() if is_crash else self._member.stop())
        await self._start()
        self._coverage.restarts += 1
        # After a crash the log is replayed, which must give the same hash chain.
        assert self._node.machine.chain_at(before.index) == before.chain, "the replay differs"
        if not is_crash:
            for part, stored in _state_of(before).items():
                assert self._loaded_state[part] == stored, f"{part} differ after the restart"

    async def _start(self) -> None:
        self._member = EmbeddedMember(
            [
                *("--data-dir", str(self._folder), "--listen-client-urls", "http://127.0.0.1:0"),
                *("--listen-peer-urls", "http://127.0.0.1:0", "--probe-networks", "127.0.0.1/32"),
            ]
        )
        boot = Node._boot

        async def boot_and_look(node: Node) -> Any:
            booted = await boot(node)
            self._loaded_state = _state_of(booted.machine)
            return booted

        with patch.object(Node, "_boot", boot_and_look):
            port = await self._member.start()
        self._node, self._dispatcher = self._member.node, self._member._serving.dispatcher
        codec: Any = self._rng.choice(list(CODECS.values()))
        url = f"ws://127.0.0.1:{port}/v1/ws"
        headers = {}
        if self._node.machine.auth.enabled:
            headers["authorization"] = f"Bearer {await self._new_root_key()}"
        inner = await connect(
            url,
            subprotocols=[codec.name],
            additional_headers=headers,
            max_size=None,
            max_queue=None,
        )
        self._socket = Socket(inner, codec)
        self._unanswered.clear()
        await self._socket.greet()
        await self._call(SessionOpen(3_600_000))


def _state_of(machine: Machine) -> dict[str, Any]:
    """Encode the replicated state, so that later changes do not affect the copy."""
    keyspace, auth = machine.keyspace, machine.auth
    parts = {
        "metadata": machine.meta(),
        "records": [store.first(b"", None, 1 << 30) for store in keyspace.stores],
        "leases": {id: lease.dump() for id, lease in keyspace.leases.by_id.items()},
        "timers": machine.timers.records,
        "members": machine.members,
        "users and roles": [auth.users, auth.roles, auth.api_keys],
    }
    return {
        name: msgspec.msgpack.decode(msgspec.msgpack.encode(part)) for name, part in parts.items()
    }


def _tag(kind: type[Struct]) -> str:
    return str(kind.__struct_config__.tag)


def _shown(request: object) -> str:
    return repr(request)[:600]
