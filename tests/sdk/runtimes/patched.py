"""Checks the synchronous client in a patched program: ``python -m patched LIBRARY WHEN``."""

import importlib
import sys

LIBRARY, WHEN = sys.argv[1:]
if WHEN == "after_import":
    importlib.import_module("coordinator_sdk.sync")
green = importlib.import_module(LIBRARY)
if LIBRARY == "gevent":
    importlib.import_module("gevent.monkey").patch_all()
else:
    green.monkey_patch()

# ruff: noqa: E402 - these imports must follow the patching.
import asyncio
import atexit
import contextvars
import logging
import os
import queue
import threading
from contextlib import suppress

import psutil

from coordinator_sdk import sync

NAME = f"{LIBRARY}-{WHEN}"
client = sync.Client()


def lock():
    return client.locks.lock(NAME, reentrant=True, ttl=600)


def use_lock():
    with lock(), lock():
        pass


def wait_for_waiters(count):
    while client.locks.get(NAME).waiting != count:
        pass


def result_of(greenlet):
    return greenlet.get() if LIBRARY == "gevent" else greenlet.wait()


def check_the_program_sees_no_loop():
    use_lock()
    asyncio.run(asyncio.sleep(0))


def check_greenlets_exclude_but_do_not_block_each_other():
    with lock():
        others = [green.spawn(use_lock) for _ in range(10)]
        wait_for_waiters(len(others))
    for other in others:
        result_of(other)


def check_an_interrupted_wait_leaves_the_queue():
    with lock():
        waiter = green.spawn(use_lock)
        wait_for_waiters(1)
        waiter.kill()
        wait_for_waiters(0)

        def give_up():
            with suppress(green.Timeout), green.Timeout(0.01):
                use_lock()

        result_of(green.spawn(give_up))
        wait_for_waiters(0)
    assert client.locks.get(NAME).holder is None


def check_the_loop_runs_while_a_greenlet_computes():
    with client.cache(f"{NAME}/") as cache:
        portal = vars(client)["_portal"]
        background = portal.background()
        put = portal.client.kv.put(f"{NAME}/key", "value")
        background.loop.call_soon_threadsafe(background.spawn, put)
        while cache.get(f"{NAME}/key") is None:  # This never yields.
            pass


def check_handlers_callbacks_and_logs_run_in_the_programs_thread():
    calls: queue.Queue = queue.Queue()
    events: queue.Queue = queue.Queue()
    logs: queue.Queue = queue.Queue()

    class Recorder(logging.Handler):
        def emit(self, record):
            logs.put(threading.get_native_id())

    logging.getLogger("coordinator_sdk").addHandler(Recorder())
    with sync.Client(on_event=lambda _: events.put(threading.get_native_id())) as other:

        @other.topics.handler(NAME, group=NAME, tries=1)
        def handle(message):
            use_lock()
            calls.put(threading.get_native_id())
            assert message.payload == b"good"

        for payload in ("good", "bad", "good"):
            client.topics.publish(NAME, payload)
            assert calls.get() == threading.get_native_id()
        assert events.get() == threading.get_native_id()
        assert logs.get() == threading.get_native_id()


def check_telemetry_runs_in_the_programs_thread_and_context():
    calls: queue.Queue = queue.Queue()
    is_answered = threading.Event()
    span = contextvars.ContextVar("span", default="")

    class Collector:
        def begin(self, operation):
            calls.put((span.get(), threading.get_native_id()))
            is_answered.wait(5)  # As on a contended lock, so the operation ends first.
            return lambda error: calls.put(("end", threading.get_native_id()))

        def note(self, event):
            calls.put(("note", threading.get_native_id()))

    with sync.Client(telemetry=[Collector()]) as other:
        span.set("parent")
        other.kv.get(NAME)
        is_answered.set()
        for expected in ("note", "parent", "end"):
            assert calls.get(timeout=30) == (expected, threading.get_native_id())


def check_gevent_waits_only_for_a_client_that_has_work():
    if LIBRARY != "gevent":
        return
    green.spawn(use_lock)
    assert green.wait(timeout=30)
    held = lock().acquire()
    assert not green.wait(timeout=0.6)
    held.release()
    with sync.Client() as other:
        other.topics.handler(f"{NAME}-idle", group=f"{NAME}-idle")(print)
        assert not green.wait(timeout=0.6)
    assert green.wait(timeout=30)


def check_closed_clients_leave_no_descriptors():
    before = psutil.Process().num_fds()
    for _ in range(5):
        with sync.Client() as other:
            other.kv.get(NAME)
    assert psutil.Process().num_fds() < before + 5


def check_a_forked_child_waits_for_its_parent():
    with lock():
        child = os.fork()
        if not child:
            if LIBRARY == "eventlet":
                green.hubs.use_hub()  # Otherwise both processes would share one epoll object.
            use_lock()
            os._exit(0)
        wait_for_waiters(1)
    assert os.waitpid(child, 0)[1] == 0


def check_closing_returns_the_message_of_an_ended_greenlet():
    topic = f"{NAME}-taken"
    with client.topics.consume(topic, group=topic) as messages:
        client.topics.publish(topic, "")
        taken = result_of(green.spawn(next, messages))
        messages.close(grace=0.01)
    with client.topics.consume(topic, group=topic) as messages, next(messages) as again:
        assert again.payload == taken.payload


for name, check in list(globals().items()):
    if name.startswith("check_"):
        os.write(2, f"{name}\n".encode())
        check()
# The test checks that the exit removes it.
client.services.register(NAME, address="127.0.0.1", port=8000, ttl=600)
atexit.register(green.spawn, os._exit, 1)  # No greenlet may run while the exit releases locks.
