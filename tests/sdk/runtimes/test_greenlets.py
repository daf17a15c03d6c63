"""The synchronous client works under gevent and eventlet."""

import pytest

from coordinator_sdk.sync import Client
from tests.sdk.runtimes.servers import gunicorn, post, status_of
from tests.support.marks import VARIANT
from tests.support.waiting import block_until

pytestmark = [pytest.mark.process, pytest.mark.slow]


@pytest.fixture
def client(secured):
    """A client that is not patched."""
    with Client(secured[0].url) as connected:
        yield connected


@pytest.mark.parametrize("when", ["before_import", "after_import"])
@pytest.mark.parametrize("library", ["gevent", "eventlet"])
def test_a_patched_program(start, client, capfd, library, when):
    """The checks of ``patched.py`` pass, and its exit closes the client."""
    assert start("patched", library, when).wait() == 0
    # eventlet prints tracebacks of its own while it patches, before the first check.
    assert "Traceback" not in capfd.readouterr().err.partition("\ncheck_")[2]
    block_until("no instance is left", lambda: not client.services.discover(f"{library}-{when}"))


@pytest.mark.parametrize(
    ("framework", "options"),
    [
        ("django", []),
        ("flask", ["--preload"]),
        pytest.param("django", ["--preload"], marks=VARIANT),
        pytest.param("flask", [], marks=VARIANT),
    ],
)
def test_the_gevent_worker_of_gunicorn(start, repository, tmp_path, framework, options):
    """The examples serve concurrent requests in one worker."""
    if framework == "django":
        if options:  # Django's own connections must be created after the patching.
            patch = "from gevent import monkey; monkey.patch_all()"
            (tmp_path / "gunicorn.conf.py").write_text(patch)
        assert start("django", "migrate").wait() == 0
        application = ["django.core.wsgi:get_wsgi_application()"]
    else:
        application = [f"--pythonpath={repository}/examples/with_flask", "shop:app"]
    master, port = gunicorn(start, "-kgevent", *options, *application)
    requests = [post(port) for _ in range(3)]
    assert [status_of(request) for request in requests] == [200] * 3
    master.terminate()
    assert master.wait() == 0


@pytest.mark.parametrize("pool", ["gevent", pytest.param("eventlet", marks=VARIANT)])
def test_the_pools_of_celery(start, client, pool):
    """Two tasks of one worker wait at once, and then both can use Django."""
    with client.topics.subscribe("queried") as messages:
        with client.locks.lock("query", ttl=600):
            worker = start("celery", "-A", "celery_tasks", "worker", "-P", pool, "-c2")
            block_until("both tasks wait", lambda: client.locks.get("query").waiting == 2)
        next(messages)
        next(messages)
    worker.terminate()
    assert worker.wait() == 0
