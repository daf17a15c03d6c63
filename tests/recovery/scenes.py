"""The recoveries of the table. Each takes an `Operator`, and ends with a serving cluster."""

import asyncio
import shutil

from coordinator_sdk import Client
from tests.recovery.journal import LOCK
from tests.recovery.slips import segments, wipe
from tests.support.ctl import Ctl
from tests.support.processes import START_SECONDS, leader_of, start
from tests.support.waiting import until


async def _work_until_the_fault(operator):
    """Leave writes, tokens and a subscriber's checkpoint in the history that is at risk."""
    await operator.application.work()
    await operator.application.pause_late_subscriber()


async def _fill_first_segment(operator):
    """Move on to the second segment, as a cluster does soon after it is created."""
    members = operator.cluster.members
    first = segments(members[0])[0].name
    async with Client(operator.cluster.url, connect_timeout=START_SECONDS) as client:
        while any(segments(member)[-1].name == first for member in members):
            await client.kv.put("filler", b"x" * 500_000)
    if len(members) == 1:  # Without followers, the older segment is dropped.
        await until(lambda: len(segments(members[0])) == 1, interval=0.1, deadline=START_SECONDS)


async def _flush(member):
    """Bring a member's state database up to date, as saving a backup does."""
    async with Client(member.url, connect_timeout=START_SECONDS) as client:
        await client.cluster.snapshot(member.data_dir.with_suffix(".flushed"))


# The manual's procedures.


async def replace_leader(operator):
    """Replace the leader after it has failed."""
    await _work_until_the_fault(operator)
    await operator.replace(await leader_of(operator.cluster))


async def restore(operator):
    """Restore a backup that lacks the last writes."""
    # The application's sessions would expire unnoticed if the restore kept them, unlike this one.
    async with Client(operator.cluster.url, connect_timeout=START_SECONDS) as client:
        async with client.locks.lock("lasting", ttl=3600):
            backup = await operator.save()
    await _work_until_the_fault(operator)
    await operator.restore(backup)
    async with Client(operator.cluster.url, connect_timeout=START_SECONDS) as client:
        assert await client.locks.lock("lasting").try_acquire()


async def restore_twice(operator):
    """Restore the same backup again after the restored cluster has served."""
    backup = await operator.save()
    await operator.restore(backup)
    await _work_until_the_fault(operator)
    await operator.restore(backup)


async def restore_to_revision(operator):
    """Restore an earlier revision from a backup's history."""
    revision = operator.application.journal.writes[-1].revision
    await _work_until_the_fault(operator)
    await operator.restore(await operator.save(), revision)


async def salvage(operator):
    """Recover from the state databases after all logs are lost."""
    await _work_until_the_fault(operator)
    for member in operator.cluster.members:
        await _flush(member)
    operator.cluster.kill()
    for member in operator.cluster.members:
        shutil.rmtree(member.data_dir / "log")
    await operator.restore(await operator.salvage())


async def recover_lost_majority(operator):
    """Grow a new cluster from the leader, which has every acknowledged write."""
    await _work_until_the_fault(operator)
    survivor = await leader_of(operator.cluster)
    await operator.stop_all()
    await operator.force_new_cluster(survivor)
    for member in operator.others(survivor):
        await operator.add(member)


# Slips in the files of members that have crashed.


async def _crash_and_damage(operator, victims, slip, crashed):
    await _work_until_the_fault(operator)
    for member in victims:
        await _flush(member)
    for member in crashed:
        member.kill()
    for member in victims:
        slip(member)


async def on_all(operator, slip):
    """Damage every member."""
    await operator.save()
    await _fill_first_segment(operator)
    members = operator.cluster.members
    await _crash_and_damage(operator, members, slip, crashed=members)
    await operator.start_and_follow_advice(members)


async def on_leader(operator, slip):
    """Damage the leader, while the others keep serving."""
    await _fill_first_segment(operator)
    leader = await leader_of(operator.cluster)
    await _crash_and_damage(operator, [leader], slip, crashed=[leader])
    await operator.start_and_follow_advice([leader])


async def on_joiner(operator, slip):
    """Damage a member that has joined later, so that its log begins after a snapshot."""
    joiner = operator.others(await leader_of(operator.cluster))[0]
    await operator.replace(joiner)
    await _crash_and_damage(operator, [joiner], slip, crashed=[joiner])
    await operator.start_and_follow_advice([joiner])


async def beside_laggard(operator, slip):
    """Damage one of two members that have the last writes, and start it with the third."""
    await _fill_first_segment(operator)
    intact = await leader_of(operator.cluster)
    damaged, laggard = operator.others(intact)
    await _flush(laggard)  # It must remember the data directories of the others.
    laggard.kill()
    await _crash_and_damage(operator, [damaged], slip, crashed=[damaged, intact])
    laggard.spawn()
    await operator.start_and_follow_advice([damaged])


async def put_back_old_log(operator):
    """Start a single server with a log that ends before its state database."""
    [member] = operator.cluster.members
    [segment] = segments(member)
    member.kill()
    old = segment.read_bytes()
    await start(member)
    await _crash_and_damage(operator, [member], lambda _: segment.write_bytes(old), [member])
    await operator.start_and_follow_advice([member])


async def wipe_all(operator):
    """Start an empty cluster with the same flags, which clients cannot tell from the old one."""
    await on_all(operator, wipe)
    await operator.application.restart()


# Slips in the procedures.


async def _restore_one(operator, has_cluster_flags=False):
    backup = await operator.save()
    await _work_until_the_fault(operator)
    member = operator.cluster.members[0]
    flags = operator.cluster_flags(member) if has_cluster_flags else ()
    await operator.unpack(member, backup, *flags)
    return member


async def _notice_and_replace(operator, member):
    await operator.application.work(2)
    doctor = await asyncio.to_thread(Ctl(operator.cluster.url).run, "doctor")
    if doctor.returncode == 1:
        operator.remedies.append("replace")
        await operator.replace(member)


async def restore_one_alone(operator):
    """Restore one member, which then refuses to serve as a second cluster."""
    member = await _restore_one(operator)
    await operator.start_and_follow_advice([member])


async def restore_one_with_cluster_flags(operator):
    """Restore one member, which then waits in vain for the others."""
    member = await _restore_one(operator, has_cluster_flags=True)
    member.spawn()
    await _notice_and_replace(operator, member)


async def recover_while_holders_work(operator):
    """Recover from a lost majority, and start a new holder before the old one has given up."""
    survivor = await leader_of(operator.cluster)
    shifts = operator.application.journal.shifts[LOCK]
    count = len(shifts)
    await until(lambda: len(shifts) > count, interval=0.01, deadline=START_SECONDS)
    await operator.force_new_cluster(survivor)
    async with operator.application.another_holder(survivor.url):
        for member in operator.others(survivor):
            await operator.add(member)
