"""Contained failures are logged once, bounded, and name the object that caused them."""

import asyncio

import pytest

from coordinator.domains.topics.delayed.records import Due
from coordinator.node.clients.turns import Turns
from coordinator.node.containment import FAILURES_MAX, TEXT_MAX, Containment, Subject
from coordinator.recipes.schedules import model as schedules
from coordinator.wire import systemkey


@pytest.mark.parametrize(
    ("key", "subject"),
    [
        (schedules.schedule_key("shop", "a/b"), Subject("schedules", "shop", "a/b")),
        (schedules.due_key(7, "shop", "a/b"), Subject("schedules", "shop", "a/b")),
        (Due(1, 2, 3, "shop", "orders", "id").key, Subject("topics", "shop", "orders")),
        (systemkey.pack("", "sessions", "session", 10), Subject("sessions", "", f"{10:016x}")),
        (b"\xffjunk", Subject(name=r"b'\xffjunk'")),
        (b"", Subject()),
    ],
)
def test_a_key_names_its_object(key, subject):
    """Records and index entries name their object, and a malformed key raises nothing."""
    assert Subject.of_key(key) == subject


@pytest.mark.medium
def test_failures_are_bounded_and_printable(caplog):
    """Neither many failures nor a long text use much memory, and no escape code is logged."""
    containment = Containment()
    for number in range(FAILURES_MAX + 10):
        containment.report("Work", ValueError("\x1b[2J" * 1000), Subject("jobs", "ns", str(number)))
    assert len(containment.failures) == FAILURES_MAX
    assert containment.failures[-1].subject.name == str(FAILURES_MAX + 9)
    assert len(containment.failures[0].reason) <= TEXT_MAX
    assert caplog.messages[0].isprintable()


async def test_an_exception_in_the_event_loop_is_reported_once(caplog):
    """A callback that nothing else guards is named by the server's function that ran it."""
    containment, turns = Containment(), Turns()
    asyncio.get_running_loop().set_exception_handler(containment.handle_loop_exception)
    for _ in range(3):
        turns.soon(lambda: 1 / 0)
    await turns.next()
    assert [failure.count for failure in containment.failures] == [3]
    assert caplog.messages == [
        "The background task Turns._run_next failed: ZeroDivisionError: division by zero"
    ]
