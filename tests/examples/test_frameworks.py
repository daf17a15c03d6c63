"""The framework examples run with the real frameworks, as the pages print them."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import httpx
import pytest

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess, free_port
from tests.docs.blocks import blocks
from tests.docs.programs import WAIT_SECONDS, Background, run
from tests.support.waiting import block_until

pytestmark = [pytest.mark.process, pytest.mark.timeout(180), pytest.mark.slow]

FRAMEWORKS = ["apscheduler", "celery", "django", "flask", "sqlalchemy", "taskiq"]
PAGES = {name: f"extras/{name}" for name in FRAMEWORKS} | {
    "django": "building/web-frameworks",
    "flask": "building/web-frameworks",
}
FASTAPI = {"inventory.py", "orders.py", "orders_app.py", "restock.py", "test_services.py"}
"""The programs for FastAPI, which exist only on their page and have their own tests."""

SHOP = """
import signal, time
from tasks import app, client

app.conf.beat_scheduler = "coordinator"
app.conf.broker_transport_options = {
    "data_folder_in": "queue", "data_folder_out": "queue", "control_folder": "control"
}

@app.task(soft_time_limit=5)
def late():
    with client.locks.lock("late"):
        client.kv.put("late", "works")
        time.sleep(600)

@app.task(time_limit=5)
def stuck():
    # Die without cleanup. Celery's handler would release the lock, and then write to the pool's
    # result queue, which stays locked if Celery's SIGKILL arrives during that write.
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    with client.locks.lock("stuck", ttl=1):
        client.kv.put("stuck", "works")
        time.sleep(600)
"""


OVERDUE = """
from datetime import UTC, datetime, timedelta
from reports import scheduler

scheduler.start(paused=True)
scheduler.modify_job("report", next_run_time=datetime.now(UTC) - timedelta(minutes=1))
"""

COMMIT_UNDER_LOCK = """
import os

os.environ["DJANGO_SETTINGS_MODULE"] = "shop.settings"
import django

django.setup()
from django.core.management import call_command
from django.db import transaction
from django.db.models.signals import post_save
from django.test import Client
from shop.coordination import client

def report_holder():
    print("held at commit:", client.locks.get("invoices").holder is not None)

call_command("migrate", verbosity=0)
post_save.connect(lambda **_: transaction.on_commit(report_holder), weak=False)
assert Client(SERVER_NAME="localhost").post("/invoices").status_code == 200
"""

ENDLESS = """
import asyncio, signal
from coordinator_sdk.contrib.taskiq import Broker

broker = Broker("endless")

@broker.task(task_name="endless")
async def endless():
    print("SIGTERM is handled by", signal.getsignal(signal.SIGTERM).__module__, flush=True)
    await asyncio.Event().wait()

async def send():
    await broker.startup()
    await endless.kiq()
    await broker.shutdown()

if __name__ == "__main__":
    asyncio.run(send())
"""


@pytest.fixture
def client(server: CoordinatorProcess) -> Iterator[Client]:
    """Somebody who looks on."""
    with Client(server.url) as connected:
        yield connected


@pytest.fixture
def environment(
    server: CoordinatorProcess, repository: Path, request: pytest.FixtureRequest
) -> dict[str, str]:
    """What the example of the framework in the test's name is started with."""
    framework = next(name for name in FRAMEWORKS if name in request.node.name)
    paths = [repository / "examples" / f"with_{framework}", repository / "sdk", repository]
    return {
        **os.environ,
        "COORDINATOR_ENDPOINTS": server.url,
        "PYTHONPATH": os.pathsep.join(map(str, paths)),
    }


@pytest.mark.parametrize("page", dict.fromkeys(PAGES.values()))
def test_the_page_prints_the_example(repository: Path, page: str) -> None:
    """The programs on the page are those in the folders of its examples."""
    folders = [repository / f"examples/with_{name}" for name in PAGES if PAGES[name] == page]
    programs = blocks(repository / f"docs/{page}.md")
    for name in programs.keys() - FASTAPI:
        (path,) = (path for folder in folders for path in folder.rglob(name))
        assert path.read_text() == programs[name]


def test_sqlalchemy_refuses_the_stale_holder(tmp_path: Path, environment: dict[str, str]) -> None:
    """The program says which token came too late, and the database keeps the newer price."""
    printed = run(tmp_path, environment, "-m", "prices")
    assert printed.startswith("locks 'prices': token ")


@pytest.fixture
def celery(tmp_path: Path, environment: dict[str, str]) -> dict[str, str]:
    """The example with a broker in files, and two tasks that take too long."""
    (tmp_path / "shop.py").write_text(SHOP)
    (tmp_path / "queue").mkdir()
    (tmp_path / "control").mkdir()
    environment["PYTHONPATH"] += f"{os.pathsep}{tmp_path}"
    return {**environment, "CELERY_BROKER_URL": "filesystem://"}


@pytest.mark.parametrize("pool", ["prefork", "threads"])
def test_celery_tasks_take_turns(
    tmp_path: Path, celery: dict[str, str], client: Client, pool: str
) -> None:
    """Workers run the example's tasks; what a task holds is released at once when it exceeds its
    soft time limit, and after the TTL if its process is killed."""
    send = "import shop; shop.app.send_task('tasks.report');"
    send += f"shop.app.send_task('tasks.render', ['{pool}'])"
    late = "import shop; shop.late.delay(); shop.stuck.delay()"
    client.kv.delete("reports/last")
    worker = (
        "-m",
        "celery",
        "-A",
        "shop",
        "worker",
        "-B",
        "-c",
        "2",
        "-P",
        pool,
        "--loglevel=info",
    )
    with Background(tmp_path, celery, *worker) as workers:
        workers.until("ready.")
        block_until("a beat", lambda: client.elections.get("celery/beat/shop").leader)
        run(tmp_path, celery, "-c", send)
        block_until("a report", lambda: client.kv.get("reports/last"))
        block_until("a picture", lambda: client.kv.get(f"pictures/{pool}"))
        if pool == "prefork":  # threads have no limits
            run(tmp_path, celery, "-c", late)
            for name in ("late", "stuck"):
                block_until(name, partial(client.kv.get, name))
                client.locks.lock(name, timeout=30).acquire()
            # Celery waits for ever for a task whose process it finds gone only when it is to end.
            workers.until("exited with 'signal 15")
        workers.stop()


def test_celery_has_one_beat(tmp_path: Path, celery: dict[str, str], client: Client) -> None:
    """Of two beats one leads; when it is killed, the other one does."""
    beat = ("-m", "celery", "-A", "shop", "beat", "-S", "coordinator", "--loglevel=info")
    with ExitStack() as stack:
        first = stack.enter_context(Background(tmp_path, celery, *beat))
        first.until("beat: Leading 'celery/beat/shop'")
        second = stack.enter_context(Background(tmp_path, celery, *beat, "--pidfile", "second.pid"))
        second.until("beat: Standing by for")
        first.kill()
        second.until("beat: Leading 'celery/beat/shop'")
        second.stop()
        assert client.elections.get("celery/beat/shop").leader is None


def test_taskiq_workers_do_the_tasks(repository: Path, environment: dict[str, str]) -> None:
    """The program gets its result from a worker started by Taskiq's own command."""
    folder = repository / "examples" / "with_taskiq"
    worker = ("-m", "taskiq", "worker", "tasks:broker", "--workers", "1")
    with Background(folder, environment, *worker) as working:
        working.until("Listening started")
        assert run(folder, environment, "tasks.py") == "ada owes 12.50\n"
        working.stop()


class Served(Background):
    """A web application under gunicorn, loaded before it forks."""

    def __init__(self, folder: Path, environment: dict[str, str], application: str) -> None:
        self.port = free_port()
        bind = ("-b", f"127.0.0.1:{self.port}", "--no-control-socket")
        workers = ("--preload", "-w", "2", "--threads", "2")
        super().__init__(folder, environment, "-m", "gunicorn", *bind, *workers, application)
        self.until("Booting worker")

    def number(self) -> int:
        """Ask for the number of another invoice."""
        url = f"http://127.0.0.1:{self.port}/invoices"
        return int(httpx.post(url, timeout=WAIT_SECONDS, trust_env=False).json()["number"])

    def numbers(self) -> list[int]:
        """Ask for eight at a time."""
        with ThreadPoolExecutor(8) as threads:
            return sorted(threads.map(lambda _: self.number(), range(8)))


def test_flask_workers_give_out_numbers(tmp_path: Path, environment: dict[str, str]) -> None:
    """Workers that were forked from a loaded application give out each number once."""
    with Served(tmp_path, environment, "shop:app") as shop:
        assert shop.numbers() == list(range(1, 9))
        shop.stop()


def test_django_migrates_once_and_serves(
    tmp_path: Path, environment: dict[str, str], repository: Path
) -> None:
    """Of replicas that start together one migrates; the workers of a forking server give out each
    number once, and of the commands that cron starts on many hosts each invoice is sent by one."""
    manage = repository / "examples/with_django/manage.py"
    page = (repository / "docs/building/web-frameworks.md").read_text()
    (line,) = re.findall(r"^\$ (python manage.py migrate .*)$", page, re.MULTILINE)
    programs = Path(sys.executable).parent
    migrate = line.replace("manage.py", str(manage))
    shell = {**environment, "PATH": f"{programs}{os.pathsep}{os.environ['PATH']}"}
    shell["COORDCTL_ENDPOINTS"] = environment["COORDINATOR_ENDPOINTS"]

    def output(command: str) -> str:
        done = subprocess.run(
            command, shell=True, cwd=tmp_path, env=shell, capture_output=True, text=True
        )
        assert done.returncode == 0, done.stderr
        return done.stdout

    with ThreadPoolExecutor(3) as replicas:
        migrated = "".join(replicas.map(output, [migrate] * 3))
    assert migrated.count("Applying shop.0001_initial... OK") == 1
    assert "Running" not in output(migrate.replace("coordctl lock", "false"))

    with Served(tmp_path, environment, "shop.wsgi") as shop:
        assert shop.numbers() == list(range(1, 9))
        shop.stop()
    with ThreadPoolExecutor(2) as hosts:
        sent = "".join(hosts.map(output, [f"python {manage} send_invoices"] * 2))
    assert sorted(re.findall(r"sends (\d+)", sent)) == [str(number) for number in range(1, 9)]


def test_taskiq_worker_decides_how_long_a_stop_takes(
    tmp_path: Path, environment: dict[str, str], client: Client
) -> None:
    """It keeps its signal handler, and a task that outlasts its limit returns to the group."""
    (tmp_path / "endless.py").write_text(ENDLESS)
    run(tmp_path, environment, "endless.py")
    arguments = ("endless:broker", "--workers", "1", "--wait-tasks-timeout", "0.1")
    with Background(tmp_path, environment, "-m", "taskiq", "worker", *arguments) as worker:
        worker.until("SIGTERM is handled by taskiq.")
        assert "cannot be completed" not in worker.stop()
    group = client.consumers.get("endless")
    assert (group.under_way, group.waiting, group.dead) == (0, 1, 0)


def test_django_commits_before_it_releases_the_lock(
    tmp_path: Path, environment: dict[str, str]
) -> None:
    """With `ATOMIC_REQUESTS`, the view's transaction ends while its lock is still held."""
    assert "held at commit: True" in run(tmp_path, environment, "-c", COMMIT_UNDER_LOCK)


def test_apscheduler_campaigns_again_after_its_session_is_lost(
    tmp_path: Path, environment: dict[str, str], client: Client
) -> None:
    """A standby whose session has expired, as in an outage, still takes over later."""
    with ExitStack() as stack:
        with client.elections.lead("reports"):
            standby = stack.enter_context(Background(tmp_path, environment, "-m", "reports"))
            (candidate,) = block_until(
                "a candidate", lambda: client.elections.get("reports").candidates
            )
            client.sessions.end(candidate.session)
        standby.until("leads")
        standby.stop()


def test_apscheduler_runs_in_one_process(
    tmp_path: Path, environment: dict[str, str], client: Client
) -> None:
    """One of two processes runs the jobs, and the other catches up on what was due when it takes
    over."""
    client.kv.delete("reports/last")
    with (
        Background(tmp_path, environment, "-m", "reports") as first,
        ExitStack() as stack,
    ):
        first.until("leads")
        second = stack.enter_context(Background(tmp_path, environment, "-m", "reports"))
        block_until("a candidate", lambda: client.elections.get("reports").waiting)
        run(tmp_path, environment, "-c", OVERDUE)
        assert client.kv.get("reports/last") is None
        first.stop()
        second.until("leads")
        block_until("a report", lambda: client.kv.get("reports/last"))
