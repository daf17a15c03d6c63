"""The list of mutations: deliberate bugs that the simulator must detect.

A mutant patches product functions for one run, so the product needs no test-only switches.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass
from typing import Any

from coordinator.domains.locks import transactions
from coordinator.domains.services import commands as service_commands
from coordinator.domains.services import model as service_model
from coordinator.domains.topics.consumers import commands as consumer_commands
from coordinator.domains.topics.consumers import open_batch, taking
from coordinator.domains.topics.delayed.due_messages import DueMessages
from coordinator.engines.raft.cluster_view import RaftClusterView
from coordinator.engines.raft.exchange import Peers
from coordinator.engines.raft.forward import Forwarding
from coordinator.engines.raft.keepalive import Keepalive
from coordinator.engines.raft.membership_changes import Membership
from coordinator.engines.raft.sequencer import RaftSequencer
from coordinator.engines.shared.core.appending import BatchAppender
from coordinator.engines.shared.core.progress import EndQuery
from coordinator.engines.shared.core.sequencer import SharedSequencer
from coordinator.engines.shared.core.validation import BatchValidator
from coordinator.node.clients.watch_catchup import WatchCatchup
from coordinator.node.faults.comparison import Comparison
from coordinator.node.faults.stall import StallDetector
from coordinator.node.loop import TurnLoop
from coordinator.node.node import Node
from coordinator.node.persistence import Persistence
from coordinator.raft import Log, RaftCore
from coordinator.raft.election import Election
from coordinator.raft.follower import Follower
from coordinator.raft.leader import Leader
from coordinator.recipes.groups.membership import _Roster
from coordinator.recipes.groups.model import MemberTicket
from coordinator.recipes.jobs import model
from coordinator.recipes.latches import model as latch_model
from coordinator.recipes.rate_limits.budgets import BudgetQueue, LimitRecord
from coordinator.recipes.schedules.commands import OpenSchedule
from coordinator.recipes.schedules.due_runs import DueRuns
from coordinator.recipes.schedules.model import ScheduleRecord
from coordinator.replica.expiry.deadlines import LeaderClock
from coordinator.replica.replica import Replica
from coordinator.state.grants import deadlocks, fencing
from coordinator.state.grants.lock_queue import LockQueue
from coordinator.state.grants.permits import PermitQueue
from coordinator.state.grants.planned_handover import HandOver
from coordinator.state.grants.queue import GrantQueue
from coordinator.state.keyspace.watch import WatchHub
from coordinator.state.machine import commands, formats
from coordinator.state.machine.entry import EntryTxn
from coordinator.state.machine.machine import Machine
from coordinator.state.machine.requests import RequestTable
from coordinator.storage.segments import SegmentedLog
from coordinator.storage.write_behind import WriteBehind
from tests.simulation.disk import DelayedLog
from tests.simulation.domains import publishing, simulated_domains
from tests.simulation.faults import (
    ADVERSARIAL,
    AS_DRAWN,
    LIVENESS,
    SHARED_LIVENESS,
    SHARED_LOG,
    Profile,
)
from tests.simulation.mutations import (
    adversarial,
    circles,
    comparison,
    consensus,
    consumers,
    disks,
    doubt,
    groups,
    handovers,
    jobs,
    latches,
    limits,
    liveness,
    members,
    permits,
    probes,
    reads,
    schedules,
    sharedlog,
    sharing,
    state,
    together,
)
from tests.storage.memory_state import MemoryStateStore


@dataclass(frozen=True)
class Mutant:
    """One mistake.

    Attributes:
        owner: Class or module that holds the function to be replaced.
        name: Its name there.
        make: Gives the wrong function, from the right one.
        sizes: Clusters of which sizes can show it; seeds of others are passed over.
        profile: What has to happen for it to show.
        also: A second replacement, for a mistake that two rules prevent independently.
    """

    owner: Any
    name: str
    make: Callable[[Any], Any]
    sizes: tuple[int, ...] = (1, 3, 5)
    profile: Profile = AS_DRAWN
    also: Mutant | None = None


ALONE = (1,)
"""For mistakes that other members make up for."""
TOGETHER = (3, 5)
"""For mistakes that take other members to show."""
FIVE = (5,)
"""For mistakes that show only if two members are a minority."""

STORM = Profile(
    {
        "crash in an election": 30,
        "crash behind a cut": 30,
        "isolation of the leader": 30,
        "cut in an election": 20,
        "crash of the leader": 20,
    },
    pace_seconds=0.3,
)
"""Leaders come and go, and logs diverge."""
BROKEN_LINKS = Profile(
    {"broken link": 40, "isolation of the leader": 20, "one-way cut": 20, "slow network": 10},
    pace_seconds=0.3,
    heal_seconds=0.5,
    more=("write_plainly",) * 6,
)
"""Commands get lost on their way to a leader that stays."""
OLD_LEADERS = Profile(
    {"isolation of the leader": 40, "pause of the leader": 40},
    pace_seconds=0.5,
    heal_seconds=2.0,
    more=("lock",) * 6 + ("read",) * 3,
)
"""Somebody takes itself for the leader, and is not."""
DIVISIONS = Profile(
    {"division": 40}, pace_seconds=2.0, heal_seconds=2.0, more=("read",) * 15 + ("write",) * 4
)
"""A leader is replaced while a follower still hears from it."""
LATE_RENEWALS = Profile(
    {"isolation of the leader": 30, "pause of the leader": 30},
    pace_seconds=1.0,
    heal_seconds=4.0,
    more=("lock",) * 8,
)
"""Somebody takes itself for the leader, and stays away until leases have ended."""
SLOW_NETWORKS = Profile({"slow network": 50}, pace_seconds=1.0, more=("read",) * 6 + ("write",) * 4)
"""Much happens while an answer is under way."""
LAGGARDS = Profile({"isolation": 40}, pace_seconds=1.0, heal_seconds=4.0, snapshot_count=100)
"""Members fall behind until they need a snapshot."""
RESTARTS = Profile({"slow disk": 60, "crash": 40, "kill": 20}, pace_seconds=0.3, more=("read",) * 4)
"""A member starts again, and its disk takes its time."""
SLOW_DATABASES = Profile({"slow disk": 60, "crash": 20, "kill": 20}, 0.5, snapshot_count=100)
"""The database of a member that starts again is far behind its log."""
FAILED_SYNCS = Profile({"failed sync": 40, "crash": 40}, pace_seconds=0.5)
"""What a sync has left in the cache alone is gone with the power."""
LONG_CUTS = Profile(
    {"isolation": 30, "broken link": 20},
    pace_seconds=0.5,
    heal_seconds=60.0,
    more=("give_up",) * 6,
)
"""Members are away for longer than anybody waits for an answer."""
HAND_OVERS = Profile(more=("lock",) * 8)
"""Many want the same locks, and are asked to leave them."""
MANY_WRITES = Profile(
    {"broken link": 20, "isolation of the leader": 20, "crash": 10},
    pace_seconds=0.3,
    more=("write_at_once",) * 4,
)
"""Clients write many keys at once, and connections break meanwhile."""
SHARERS = Profile(more=("share",) * 4)
"""Many want permits of one semaphore."""
NESTED_LOCKS = Profile(more=("nest",) * 4)
"""Many take locks inside of others."""
READERS = Profile(more=("read_and_write",) * 4)
"""Many share locks, and others want them alone."""
SETS = Profile(more=("take_together",) * 4)
"""Many take several locks at once."""
WIPED_DISKS = Profile({"wiped disk": 40, "crash": 10}, pace_seconds=1.0)
"""Members come back without what they have promised."""
TWO_RELEASES = Profile(is_mixed=True)
"""Members of two releases live together until the older ones are upgraded."""
SLICES = Profile(
    {"broken link": 40, "isolation": 10, "crash": 10},
    pace_seconds=0.2,
    heal_seconds=1.0,
    more=("lock",) * 6,
    is_sliced=True,
)
"""Clients come and go while entries are half applied, or half told of."""
WRONG_STATES = Profile({"isolation": 20, "slow network": 20}, is_altered=True)
"""The state of a member goes wrong, and nothing shows it but the comparison with the others."""
WRONG_CLOCKS = Profile(
    {"clock jump": 40, "isolation of the leader": 30, "crash of the leader": 20},
    pace_seconds=0.5,
    more=("serve",) * 4,
)
"""Leaders with other clocks tell when schedules are due."""
JOBS_FOR_ALL = Profile({"isolation": 20, "crash": 10}, more=("run_once",) * 4)
"""Many want the same jobs."""
GROUPS_FOR_ALL = Profile({"isolation": 20, "crash": 10}, more=("work_in_groups",) * 4)
"""Many work in the same groups."""
MESSAGES_FOR_ALL = Profile({"isolation": 20, "crash": 10}, more=("share_messages",) * 4)
"""Many share the same messages."""
LATCHES_FOR_ALL = Profile({"isolation": 20, "crash": 10}, more=("use_latches",) * 3)
"""Many meet at the same latches."""
LIMITED = Profile(
    {"isolation of the leader": 20, "crash of the leader": 20},
    pace_seconds=0.5,
    more=("use_limits",) * 10,
)
"""Many use one rate limit, under leaders with other clocks."""
DELAYED = Profile(
    {"clock jump": 40, "isolation of the leader": 30, "crash of the leader": 20},
    pace_seconds=0.5,
    more=("publishing",),
)
"""Leaders with other clocks publish what is due."""
DEAF_LOG = Profile(
    {"cut": 40}, pace_seconds=0.5, heal_seconds=60.0, more=("give_up",) * 6, shares_log=True
)
"""Replicas can't reach the log for longer than anybody waits for an answer."""
PROBED = Profile({"isolation of the leader": 20, "slow network": 20}, more=("be_probed",) * 4)
"""Many have instances that are probed."""

MUTANTS: dict[str, Mutant] = {
    # Durability.
    "acknowledge before sync": Mutant(DelayedLog, "submit", disks.acknowledge_before_sync),
    "vote not persisted": Mutant(DelayedLog, "submit", disks.forget_the_vote, TOGETHER),
    "promise before the sync": Mutant(
        RaftCore, "take_output", consensus.promise_before_the_sync, TOGETHER
    ),
    "lose rows": Mutant(WriteBehind, "add", disks.lose_rows),
    "index too high": Mutant(Persistence, "_queue_batch", disks.store_the_index_too_high),
    "log cut above the database": Mutant(
        Persistence, "_cut", disks.cut_above_the_database, profile=SLOW_DATABASES
    ),
    "trust the cache": Mutant(SegmentedLog, "repair", disks.trust_the_cache, ALONE, FAILED_SYNCS),
    "snapshot without requests": Mutant(
        MemoryStateStore, "dump", disks.leave_requests_out, TOGETHER
    ),
    # Consensus.
    "commit an old term by counting": Mutant(
        Leader, "advance_commit", consensus.commit_old_terms_by_counting, TOGETHER, STORM
    ),
    "truncate with every append": Mutant(
        Log, "merge", consensus.truncate_with_every_append, TOGETHER
    ),
    "truncate below commit": Mutant(
        Follower, "accept_entries", consensus.truncate_below_commit, TOGETHER
    ),
    "commit what was not compared": Mutant(
        Leader, "_collect_heartbeats", consensus.commit_what_was_not_compared, TOGETHER
    ),
    "vote for any log": Mutant(
        RaftCore, "_is_as_current", consensus.vote_for_any_log, TOGETHER, STORM
    ),
    "commit without a quorum": Mutant(
        Leader, "advance_commit", consensus.commit_without_a_quorum, TOGETHER, STORM
    ),
    # Between members.
    "resend without an id": Mutant(
        Forwarding, "_in_doubt", members.resend_without_an_id, TOGETHER, BROKEN_LINKS
    ),
    "deny what is in doubt": Mutant(
        Forwarding, "_in_doubt", members.deny_what_is_in_doubt, TOGETHER, BROKEN_LINKS
    ),
    "keep changes in doubt": Mutant(
        RaftClusterView, "propose", doubt.keep_for_ever, TOGETHER, LONG_CUTS
    ),
    "renew without a quorum": Mutant(
        Keepalive, "_answer_as_leader", members.renew_without_a_quorum, TOGETHER, LATE_RENEWALS
    ),
    "watches skip a snapshot": Mutant(
        WatchHub, "reset", members.leave_watches_where_they_are, TOGETHER, LAGGARDS
    ),
    "wiped member admitted": Mutant(Peers, "admit", members.admit_anybody, TOGETHER, WIPED_DISKS),
    # Releases, and states that differ.
    "format too early": Mutant(
        formats, "raised", comparison.follow_the_newest, TOGETHER, TWO_RELEASES
    ),
    "command too early": Mutant(
        formats, "refusal", comparison.offer_what_is_too_new, TOGETHER, TWO_RELEASES
    ),
    "compare nothing": Mutant(Comparison, "take", comparison.hear_nobody, TOGETHER, WRONG_STATES),
    "serve a wrong state": Mutant(
        Node, "_refuse", comparison.answer_all_the_same, TOGETHER, WRONG_STATES
    ),
    # Reads and watches.
    "stale read after deposition": Mutant(
        Replica, "_ask_read_index", reads.read_without_a_quorum, TOGETHER, OLD_LEADERS
    ),
    "read joins an old round": Mutant(
        Replica, "read", reads.join_an_old_round, TOGETHER, SLOW_NETWORKS
    ),
    "read before the first commit": Mutant(
        RaftCore, "tick", reads.read_before_the_first_commit, ALONE, RESTARTS
    ),
    "trust any follower": Mutant(Leader, "read", reads.trust_any_follower, FIVE, DIVISIONS),
    "read without waiting": Mutant(Replica, "read", reads.read_without_waiting),
    "skip events": Mutant(WatchHub, "publish", reads.skip_events),
    "skip events of a run": Mutant(
        WatchHub, "publish_batch", reads.skip_events_of_a_run, profile=MANY_WRITES
    ),
    "join between slices": Mutant(
        WatchHub, "_settle", reads.join_during_notification, profile=SLICES
    ),
    "drop questions": Mutant(WatchCatchup, "catch_up", reads.drop_questions),
    # State.
    "forget outcomes": Mutant(RequestTable, "find", state.forget_outcomes),
    "apply retries in runs": Mutant(
        RequestTable, "outcomes_of", state.begin_with_no_outcomes, TOGETHER, MANY_WRITES
    ),
    "lose outcomes at restart": Mutant(RequestTable, "_load_row", state.lose_outcomes_at_restart),
    "forget the chain": Mutant(Machine, "load_meta", state.forget_timers_at_restart),
    "end leases early": Mutant(LeaderClock, "granted", state.end_leases_early),
    "revive leases": Mutant(LeaderClock, "renew", state.revive_leases, profile=OLD_LEADERS),
    "new leader keeps deadlines": Mutant(
        LeaderClock, "start_leading", state.keep_deadlines_of_the_last_leader
    ),
    "waiter granted twice": Mutant(GrantQueue, "_dequeue", state.leave_the_waiter_in_the_queue),
    "serve the last first": Mutant(EntryTxn, "scan", state.serve_the_last_first),
    "pass every guard": Mutant(fencing, "check_fencing_token", state.pass_every_guard),
    # Hand-over.
    "successor waits its turn": Mutant(
        HandOver, "_put_first", handovers.leave_the_queue_as_it_is, profile=HAND_OVERS
    ),
    "replace whoever holds": Mutant(
        HandOver, "_replace", handovers.replace_whoever_holds, profile=HAND_OVERS
    ),
    # Permits.
    "count every request as one": Mutant(
        PermitQueue, "_grant", permits.count_every_request_as_one, profile=SHARERS
    ),
    "let small requests pass": Mutant(
        PermitQueue, "head", permits.let_small_requests_pass, profile=SHARERS
    ),
    "keep what is given back": Mutant(
        PermitQueue, "_serve", permits.keep_what_is_given_back, profile=SHARERS
    ),
    # Circles of waiters.
    "let circles be": Mutant(
        deadlocks.Search, "find_cycle", circles.let_circles_be, profile=NESTED_LOCKS
    ),
    "refuse whoever meets a waiter": Mutant(
        deadlocks.Search, "find_cycle", circles.refuse_whoever_meets_a_waiter, profile=NESTED_LOCKS
    ),
    # Shared locks.
    "readers pass a writer": Mutant(
        LockQueue, "_join_readers", sharing.let_readers_pass, profile=READERS
    ),
    "a writer beside readers": Mutant(
        LockQueue, "_grant_next_if_no_sharers", sharing.free_it_with_the_first, profile=READERS
    ),
    "readers left behind": Mutant(
        LockQueue, "_grant_if_available", sharing.leave_readers_behind, profile=READERS
    ),
    # Several locks at once.
    "take what one lock allows": Mutant(
        LockQueue, "_are_available", together.look_at_one_only, profile=SETS
    ),
    "give back one of several": Mutant(
        LockQueue, "_end_set", together.give_back_one_only, profile=SETS
    ),
    "overtake who wants several": Mutant(
        LockQueue, "_grant_readers_and_sets", together.free_for_anybody, profile=SETS
    ),
    "write beside who has the lock": Mutant(
        transactions, "is_free", together.overlook_holders, profile=SETS
    ),
    # Schedules.
    "planned time has two turns": Mutant(
        ScheduleRecord, "handled_until", schedules.forget_turns, TOGETHER, WRONG_CLOCKS
    ),
    "run begins again for ever": Mutant(
        OpenSchedule, "end_run", schedules.begin_again_for_ever, profile=WRONG_CLOCKS
    ),
    "silent after a wrong clock": Mutant(
        DueRuns, "_plan_earlier", schedules.believe_the_last_leader, TOGETHER, WRONG_CLOCKS
    ),
    "outage leaves no record": Mutant(
        OpenSchedule, "record_passed", schedules.pass_over_silently, profile=WRONG_CLOCKS
    ),
    "long outage is undercounted": Mutant(
        OpenSchedule, "record_passed", schedules.count_only_records, profile=WRONG_CLOCKS
    ),
    "run begins unconfirmed": Mutant(
        OpenSchedule, "assign", schedules.begin_unconfirmed, profile=WRONG_CLOCKS
    ),
    "run begins in a pause": Mutant(
        OpenSchedule, "_skip_waiting", schedules.run_during_a_pause, profile=WRONG_CLOCKS
    ),
    # Jobs.
    "outcome of a lost run": Mutant(
        model, "end_run", jobs.end_whichever_run_lives, profile=JOBS_FOR_ALL
    ),
    "run what is done": Mutant(model, "job_view", jobs.forget_what_is_done, profile=JOBS_FOR_ALL),
    "outcome expires early": Mutant(EntryTxn, "set_timer", jobs.expire_early, profile=JOBS_FOR_ALL),
    # Groups.
    "arrivals count twice": Mutant(
        MemberTicket, "has_arrived", groups.count_every_arrival, profile=GROUPS_FOR_ALL
    ),
    "arrivals outlive their generation": Mutant(
        _Roster, "_begin_generation", groups.keep_those_who_have_arrived, profile=GROUPS_FOR_ALL
    ),
    "ranks change without a token": Mutant(
        _Roster, "_move", groups.leave_the_token, profile=GROUPS_FOR_ALL
    ),
    # Latches.
    "messages die with a member": Mutant(
        consumer_commands,
        "_take_back",
        consumers.forget_what_lost_members_had,
        profile=MESSAGES_FOR_ALL,
    ),
    "acknowledge and keep": Mutant(
        open_batch.OpenBatch,
        "pop",
        consumers.settle_what_others_have,
        profile=MESSAGES_FOR_ALL,
    ),
    "a message for two": Mutant(
        taking.Selection,
        "_redeliver",
        consumers.give_out_again_twice,
        profile=MESSAGES_FOR_ALL,
    ),
    "one opens a latch for all": Mutant(
        latch_model, "has_arrived", latches.count_every_arrival, profile=LATCHES_FOR_ALL
    ),
    "missed by a reset": Mutant(
        latch_model.LatchRecord, "after_reset", latches.forget_the_opening, profile=LATCHES_FOR_ALL
    ),
    # Rate limits.
    "count on with another clock": Mutant(
        LimitRecord, "refill", limits.count_on_with_another_clock, profile=LIMITED
    ),
    "lost clients used nothing": Mutant(
        BudgetQueue, "_serve", limits.take_back_what_lost_clients_had, profile=LIMITED
    ),
    # Planned messages.
    "delayed by a wrong clock": Mutant(
        DueMessages, "_check_next", publishing.trust_every_clock, TOGETHER, DELAYED
    ),
    # Probes.
    "overrule whoever drains": Mutant(
        service_model, "apply_probe_result", probes.overrule_whoever_drains, profile=PROBED
    ),
    "judge whoever is there": Mutant(
        service_commands, "probed_record", probes.judge_whoever_is_there, profile=PROBED
    ),
    # A log that another system keeps.
    "take everything for new": Mutant(
        BatchValidator, "_remember", sharedlog.take_everything_for_new, profile=SHARED_LOG
    ),
    "accept what comes too late": Mutant(
        BatchValidator, "judge", sharedlog.accept_what_comes_too_late, profile=SHARED_LOG
    ),
    "end what was renewed": Mutant(
        BatchValidator, "_is_over", sharedlog.end_what_was_renewed, profile=SHARED_LOG
    ),
    "remember nothing": Mutant(
        BatchValidator, "__init__", sharedlog.remember_nothing, profile=SHARED_LOG
    ),
    "write anew what is in doubt": Mutant(
        BatchAppender, "answer", sharedlog.write_anew_what_is_in_doubt, profile=SHARED_LOG
    ),
    "send for ever": Mutant(BatchAppender, "give_up", sharedlog.send_for_ever, profile=DEAF_LOG),
    "read what is here": Mutant(
        SharedSequencer, "ask_read_index", sharedlog.read_what_is_here, profile=SHARED_LOG
    ),
    "renew here alone": Mutant(
        SharedSequencer, "renew", sharedlog.renew_here_alone, profile=SHARED_LOG
    ),
    "keep the place that was read": Mutant(
        SharedSequencer, "_settle", sharedlog.keep_the_place_that_was_read, profile=SHARED_LOG
    ),
    "answer replies": Mutant(Comparison, "take", liveness.answer_replies, profile=LIVENESS),
    "discard slow reads": Mutant(
        RaftSequencer, "ask_read_index", liveness.discard_slow_reads, profile=LIVENESS
    ),
    "serve without applying": Mutant(
        StallDetector, "tick", liveness.serve_without_applying, profile=LIVENESS
    ),
    "resign when slow": Mutant(StallDetector, "tick", liveness.resign_when_slow, profile=LIVENESS),
    "hurry slow elections": Mutant(
        RaftCore,
        "_answer_poll",
        liveness.answer_polls_while_voting,
        profile=LIVENESS,
        also=Mutant(Election, "wait_for_disk", liveness.time_out_while_voting),
    ),
    "take over only when idle": Mutant(
        EndQuery, "lag_ms", liveness.take_over_only_when_idle, profile=SHARED_LIVENESS
    ),
    # Between the core, its callers and the disk.
    "deny at a reused index": Mutant(
        RaftSequencer, "expect", adversarial.deny_at_a_reused_index, profile=ADVERSARIAL
    ),
    "overwrite a waiting write": Mutant(
        RaftSequencer,
        "_track_in_flight",
        adversarial.overwrite_a_waiting_write,
        profile=ADVERSARIAL,
    ),
    "promote a stopped learner": Mutant(
        Membership, "_leader_refusal", adversarial.promote_a_stopped_learner, profile=ADVERSARIAL
    ),
    "take a link for health": Mutant(
        Membership, "_members_at", adversarial.take_a_link_for_health, profile=ADVERSARIAL
    ),
    "repeat read contexts": Mutant(
        RaftSequencer, "__init__", adversarial.repeat_read_contexts, profile=ADVERSARIAL
    ),
    "write inline without hard state": Mutant(
        TurnLoop, "_write_now", adversarial.write_inline_without_hard_state, profile=ADVERSARIAL
    ),
    "install without hard state": Mutant(
        TurnLoop, "_write_snapshot", adversarial.install_without_hard_state, profile=ADVERSARIAL
    ),
    "report an unfinished snapshot": Mutant(
        TurnLoop, "_written", adversarial.report_an_unfinished_snapshot, profile=ADVERSARIAL
    ),
    "keep voters after a rebuild": Mutant(
        RaftSequencer, "continue_from", adversarial.keep_voters_after_a_rebuild, profile=ADVERSARIAL
    ),
}


for _name, _domain in simulated_domains().items():
    for _mistake, _function in _domain.mistakes.items():
        MUTANTS[_mistake] = Mutant(*_function, profile=Profile(more=(_name,)))


@contextmanager
def mutated(name: str) -> Iterator[None]:
    """Plant one mistake."""
    mutant = MUTANTS[name]
    with _replaced(mutant), _replaced(mutant.also) if mutant.also else nullcontext():
        yield


@contextmanager
def _replaced(mutant: Mutant) -> Iterator[None]:
    original = getattr(mutant.owner, mutant.name)
    owners = [mutant.owner]
    if mutant.owner is fencing:
        # Those who imported it have their own name for it.
        from coordinator.domains.topics import commands as topics

        owners += [commands, topics]
    for each in owners:
        setattr(each, mutant.name, mutant.make(original))
    try:
        yield
    finally:
        for each in owners:
            setattr(each, mutant.name, original)
