"""The sync client in the workers of web servers and task queues."""

from __future__ import annotations

import ctypes
import gc
import pickle
import sys
import threading
import weakref
from contextlib import closing, suppress
from types import SimpleNamespace

import pytest

from coordinator_sdk import ConnectFailed, ConnectionLost, InvalidRequest, SessionLost, sync
from coordinator_sdk._blocking.uwsgi_options import check_uwsgi_options
from coordinator_sdk._connection import process
from coordinator_sdk.testing import embedded, free_port
from tests.sdk.blocking.background import Background
from tests.sdk.blocking.children import in_child
from tests.sdk.interrupting import Interruption
from tests.support.waiting import block_until

pytestmark = pytest.mark.medium
HOOKS = "py-call-uwsgi-fork-hooks"


@pytest.fixture
def client():
    """A client of a real server."""
    with embedded() as server, sync.Client(server.url) as connected:
        yield connected


@pytest.mark.parametrize(
    ("options", "has_threads", "missing"),
    [
        ({}, 1, [HOOKS]),
        ({HOOKS: [True, b"False"]}, 1, [HOOKS]),
        ({HOOKS: b"true"}, 1, []),
        ({"lazy-apps": True}, 1, []),
    ],
)
def test_a_missing_uwsgi_option_is_logged_once(monkeypatch, caplog, options, has_threads, missing):
    monkeypatch.setitem(sys.modules, "uwsgi", SimpleNamespace(opt=options, has_threads=has_threads))
    check_uwsgi_options.cache_clear()
    with Background() as server, sync.Client(server.url), sync.Client(server.url):
        pass
    logged = [
        name for name in (HOOKS, "enable-threads") for text in caplog.messages if name in text
    ]
    assert logged == missing


def test_uwsgi_without_threads_is_refused(monkeypatch):
    monkeypatch.setitem(sys.modules, "uwsgi", SimpleNamespace(opt={HOOKS: True}, has_threads=0))
    check_uwsgi_options.cache_clear()
    with closing(sync.Client(f"http://127.0.0.1:{free_port()}")) as client:
        for _ in range(2):
            with pytest.raises(InvalidRequest):
                client.kv.get("a")


def test_the_first_call_waits_for_its_timeout_alone():
    url = f"http://127.0.0.1:{free_port()}"
    with closing(sync.Client(url, connect_timeout=3600, timeout=0.05)) as client:
        with pytest.raises(ConnectFailed):
            client.kv.get("a")


def test_no_thread_sees_the_parents_generation_after_a_fork_by_c_code():
    """A thread that asks while another one resets the process waits for the new generation."""
    state = process.Process()  # Python does not notify this one of forks.
    has_asked = threading.Event()
    seen = []

    def ask():
        sys.settrace(lambda frame, *_: has_asked.set() if frame.f_code is forked else None)
        seen.append(state.generation)
        has_asked.set()

    def work():
        other = threading.Thread(target=ask)
        state.after_fork(other.start)
        state.after_fork(has_asked.wait)
        state.after_fork(lambda: state.generation)
        seen.append(state.generation)
        other.join()
        assert seen == [1, 1]

    forked = process.Process.forked.__code__
    assert in_child(work) == 0


def test_try_acquire_of_a_new_client_raises_every_documented_type():
    with closing(sync.Client(f"http://127.0.0.1:{free_port()}", timeout=0.05)) as client:
        with pytest.raises(ConnectFailed) as raised:
            client.locks.lock("l").try_acquire()
    error = pickle.loads(pickle.dumps(raised.value))
    assert isinstance(error, ConnectionLost)
    assert isinstance(error, SessionLost)
    assert error.code == ConnectFailed.code


@pytest.mark.slow
def test_try_acquire_of_a_new_client_names_the_endpoint_with_default_settings():
    url = f"http://127.0.0.1:{free_port()}"
    with closing(sync.Client(url)) as client, pytest.raises(ConnectFailed, match=url):
        client.locks.lock("l").try_acquire()


def test_a_child_of_a_connected_client_reports_that_it_is_connected():
    with Background() as server, sync.Client(server.url) as client:
        assert in_child(lambda: sys.exit(not client.connected)) == 0


@pytest.mark.parametrize("waits_for", ["lock", "requests"])
def test_an_exception_from_another_thread_ends_a_wait(client, waits_for):
    """This is how Dramatiq enforces its time limit."""

    def wait():
        with suppress(Interruption):
            if waits_for == "lock":
                client.locks.lock("l").acquire()
            else:
                questions.handle(lambda question: b"")

    with client.locks.lock("l"), client.topics.serve("echo") as questions:
        thread = threading.Thread(target=wait, daemon=True)
        thread.start()
        if waits_for == "lock":
            block_until("the thread waits", lambda: client.locks.get("l").waiting)
        else:
            client.topics.request("echo", b"")
        ident = ctypes.c_ulong(thread.ident or 0)
        ctypes.pythonapi.PyThreadState_SetAsyncExc(ident, ctypes.py_object(Interruption))
        block_until("the thread ends", lambda: not thread.is_alive())
        block_until("nobody waits", lambda: not client.locks.get("l").waiting)


def test_a_dropped_lease_is_freed_but_not_revoked(client):
    lease = client.leases.grant(600, keepalive=False)
    lease_id, inner = lease.id, weakref.ref(lease._inner)
    del lease

    def is_freed():
        client.cluster.ping()
        gc.collect()
        return inner() is None

    block_until("the lease is freed", is_freed)
    assert client.leases.ttl(lease_id).remaining_ms > 0


def test_dropped_objects_keep_working(client):
    values: list[object] = []
    client.services.register("web")
    client.config.follow("shop", dict, on_change=values.append)
    for _ in range(2):
        client.cluster.ping()
        gc.collect()
    client.kv.put("config/default/shop", '{"a": 1}')
    block_until("the callback runs", lambda: {"a": 1} in values)
    assert client.services.discover("web")
