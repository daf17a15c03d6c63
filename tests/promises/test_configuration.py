"""Promises about configuration that programs follow."""

from __future__ import annotations

import asyncio
import random
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from coordinator_sdk import Client, ConfigVersion, NotFound, UnreadableConfig
from tests.promises.members import serving, url_of

pytestmark = pytest.mark.production

NAMES = [f"web-{number}" for number in range(8)]
CHANGES = ("all", "some", "promote", "rollback", "spoil", "delete", "cut")


@dataclass
class Pair:
    """Fits only as a whole."""

    left: int = 0
    right: int = 0

    def __post_init__(self) -> None:
        if self.left != self.right:
            raise ValueError("half of it is old")


async def change(writer: Client, client: Client, what: str, number: int) -> None:
    """Change the document in one of the possible ways, or disconnect its followers."""
    with suppress(NotFound, UnreadableConfig):
        if what == "all":
            await writer.config.put("pair", Pair(number, number))
        elif what == "some":
            await writer.config.put("pair", Pair(number, number), share=50)
        elif what == "promote":
            await writer.config.promote("pair")
        elif what == "rollback":
            await writer.config.rollback("pair")
        elif what == "spoil":
            await writer.kv.put("config/default/pair", '{"left": 1, "right": 2}')
        elif what == "delete":
            await writer.config.delete("pair")
        elif client._connection._socket is not None:
            client._connection._socket.abort(ConnectionError("cut"))


def wanted(version: ConfigVersion | None, name: str, former: Pair) -> Pair:
    """Return what an instance should have: its version if that is valid, or else what it had."""
    if version is None:
        return former
    document: dict[str, Any] = version.value
    if version.trial is not None and version.has_trial(name):
        document = version.trial
    return Pair(**document) if document.get("left") == document.get("right") else former


@pytest.mark.medium
@pytest.mark.guarantee("valid-configuration")
async def test_programs_keep_the_newest_valid_configuration(size: int, tmp_path: Path) -> None:
    """Through writes, trials, rollbacks, invalid versions and deletions, each instance has the
    newest valid document that is meant for it, also after a broken connection and during an
    outage."""
    chance = random.Random(1)
    async with serving(size, tmp_path) as members:
        async with Client(url_of(members[-1])) as writer, Client(*map(url_of, members)) as client:
            follows = (client.config.follow("pair", Pair, instance=name) for name in NAMES)
            configs = dict(zip(NAMES, [await follow for follow in follows], strict=True))
            former = dict.fromkeys(NAMES, Pair())
            for number in range(1, 40):
                await change(writer, client, chance.choice(CHANGES), number)
                version = None
                with suppress(NotFound):
                    version = await writer.config.get("pair")
                reached = (config.reached(writer.revision) for config in configs.values())
                await asyncio.gather(*reached)
                former = {name: wanted(version, name, former[name]) for name in NAMES}
                assert {name: config.value for name, config in configs.items()} == former, number
    assert {name: config.value for name, config in configs.items()} == former
