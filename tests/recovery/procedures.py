"""What an operator does with a Raft cluster, following the manual and the members' errors."""

import asyncio
import json
import secrets
from dataclasses import dataclass, field
from pathlib import Path
from time import monotonic

import httpx

from coordinator.storage.backup import verify_backup
from coordinator.storage.errors import REMEDY
from coordinator_sdk import Client
from coordinator_sdk.testing import ClusterProcess
from tests.recovery.application import Application
from tests.recovery.journal import Write
from tests.support.application_role import when_healthy
from tests.support.ctl import Ctl
from tests.support.processes import START_SECONDS, start
from tests.support.waiting import poll, until

ADVICE = (REMEDY, "coordctl member remove", "add it as a new member")
"""A member that refuses to serve logs one of these."""


@dataclass
class Operator:
    """Looks after one cluster.

    Attributes:
        remedies: The remedies that refusals have called for.
        kept_revision: The last revision that a restore has kept.
        restored_at: The time of that restore; 0 if there was none.
    """

    cluster: ClusterProcess
    application: Application
    remedies: list[str] = field(default_factory=list)
    kept_revision: int = 0
    restored_at: float = 0

    def may_lose(self, write: Write) -> bool:
        """Whether a write came after the restored backup, and before the restore."""
        return write.revision > self.kept_revision and write.sent_at < self.restored_at

    def others(self, *members):
        """Return all members but the given ones."""
        return [each for each in self.cluster.members if each not in members]

    async def coordctl(self, *arguments) -> str:
        """Run a command that must succeed, and return its output."""
        done = await asyncio.to_thread(Ctl(self.cluster.url).run, *map(str, arguments))
        assert done.returncode == 0, done
        return done.stdout

    async def start_all(self):
        """Start the members that are down, and wait until all serve."""
        await asyncio.to_thread(self.cluster.start, START_SECONDS)

    async def save(self) -> Path:
        """Save a backup where `start_and_follow_advice` finds it."""
        await self.coordctl("snapshot", "save", self.cluster.directory / "backup.db")
        return self.cluster.directory / "backup.db"

    async def salvage(self) -> Path | None:
        """Salvage the stopped members, and return the file with the highest Raft index, if any."""
        files = {}
        for member in self.cluster.members:
            file = member.data_dir.with_suffix(".salvaged")
            command = ("snapshot", "salvage", str(member.data_dir), str(file), "-w", "json")
            done = await asyncio.to_thread(Ctl(member.url).run, *command)
            if done.returncode == 0:
                files[json.loads(done.stdout)["raftIndex"]] = file
        return files[max(files)] if files else None

    async def unpack(self, member, backup, *flags):
        """Replace the data of one member with a backup."""
        member.kill()
        member.wipe()
        await self.coordctl("snapshot", "restore", backup, "--data-dir", member.data_dir, *flags)

    def cluster_flags(self, member):
        """Return the flags that restore a member as a part of the whole cluster."""
        peers = ",".join(f"{each.name}={each.peer_url}" for each in self.cluster.members)
        own = ("--name", member.name, "--initial-advertise-peer-urls", member.peer_url)
        return (*own, "--initial-cluster", peers)

    async def stop_all(self):
        """Stop the cluster, and wait until holders and leaders have stopped working.

        So the cluster that follows need not wait for them.
        """
        self.cluster.kill()
        journal = self.application.journal
        await until(lambda: not journal.at_work, interval=0.1, deadline=START_SECONDS)
        for member in self.cluster.members:
            member.options.append("--skip-recovery-wait")

    async def restore(self, backup, revision=0):
        """Restore every member, by default to the backup's last revision."""
        await self.stop_all()
        flags = ["--initial-cluster-token", secrets.token_hex(8)]
        flags += ["--to", revision] if revision else []
        for member in self.cluster.members:
            await self.unpack(member, backup, *self.cluster_flags(member), *flags)
        self.kept_revision = revision or verify_backup(backup).revision
        self.restored_at = monotonic()
        await self.start_all()

    async def force_new_cluster(self, survivor):
        """Restart a member as the only one of a new cluster."""
        self.cluster.kill()
        survivor.options.insert(0, "--force-new-cluster")
        await start(survivor)
        del survivor.options[0]

    async def replace(self, member):
        """Remove a member, and add an empty one at its address."""
        member.kill()
        async with self._client() as client:
            [old] = [each for each in await client.cluster.members() if each.name == member.name]
            await when_healthy(lambda: client.cluster.remove_member(old.member))
        await self.add(member)

    async def add(self, member):
        """Add an empty member, and wait until it votes."""
        member.wipe()
        async with self._client() as client:
            urls = [member.peer_url]
            await when_healthy(lambda: client.cluster.add_member(urls, promote_when_ready=True))
            present = [each for each in self.cluster.members if each.is_running or each is member]
            peers = ",".join(f"{each.name}={each.peer_url}" for each in present)
            set_flag(member, "--initial-cluster", peers)
            set_flag(member, "--initial-cluster-state", "existing")
            await start(member)

            async def all_vote():
                return not any(each.is_learner for each in await client.cluster.members())

            await poll(all_vote, deadline=START_SECONDS)

    def _client(self):
        running = [each.url for each in self.cluster.members if each.is_running]
        return Client(*running, connect_timeout=START_SECONDS, timeout=START_SECONDS)

    async def start_and_follow_advice(self, members):
        """Start some members, recover those that refuse as `REMEDY` says, and start the rest."""
        refusals = await asyncio.gather(*map(_refuses, members))
        refused = [member for member, refuses in zip(members, refusals, strict=True) if refuses]
        healthy = self.others(*refused)
        if len(healthy) > len(refused):
            await asyncio.gather(*(start(each) for each in healthy if not each.is_running))
            for member in refused:
                self.remedies.append("replace")
                await self.replace(member)
            return
        self.cluster.kill()
        salvaged = await self.salvage()
        self.remedies.append("salvage" if salvaged else "restore")
        await self.restore(salvaged or self.cluster.directory / "backup.db")


def set_flag(member, flag, value):
    """Change one of a member's flags for its next start."""
    member.options[member.options.index(flag) + 1] = value


async def _refuses(member) -> bool:
    """Start a member, and return whether it refuses to serve. A refusal must name a remedy."""
    offset = member.log.stat().st_size
    member.spawn()

    def has_logged(*texts):
        output = member.log.read_bytes()[offset:].decode()
        return any(text in output for text in texts)

    def has_refused():
        waits_to_be_replaced = has_logged("waiting to create or join") and has_logged(*ADVICE)
        return waits_to_be_replaced or not member.is_running

    async with httpx.AsyncClient(verify=False) as http:

        async def has_decided():
            try:
                return has_refused() or (await http.get(f"{member.url}/readyz")).is_success
            except httpx.TransportError:
                return False

        await poll(has_decided, deadline=START_SECONDS)
    if has_refused():
        assert has_logged(*ADVICE), f"{member.name} names no remedy"
    return has_refused()
