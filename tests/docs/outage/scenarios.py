"""Each scenario starts some programs, and then checks at every step that they do new work."""

import itertools
import shutil
from collections.abc import Generator, Iterator
from contextlib import closing, suppress

import httpx

from coordinator_sdk import NotServed, user_topic
from coordinator_sdk.testing import free_port
from tests.compat.consul_agent.process import AgentProcess
from tests.docs.outage.site import Site, accepts
from tests.docs.programs import run
from tests.drill.production.workload import UNDICI
from tests.shape.source import ROOT
from tests.support import nodejs
from tests.support.waiting import PATIENCE_SECONDS, block_until

CELERY = """
from tasks import app

app.conf.broker_transport_options = {
    "data_folder_in": "queue", "data_folder_out": "queue", "control_folder": "queue"
}
"""


def _copy_example(site: Site, name: str) -> None:
    shutil.copytree(ROOT / "examples" / name, site.folder, dirs_exist_ok=True)


def tutorial(site: Site) -> Iterator[None]:
    """The tutorial's service and worker, the patient worker, and the subscriber that resumes."""
    url = site.asgi("orders", "getting-started")
    worker = site.printed("getting-started", "worker.py")
    billing = site.printed("building/client", "patient_worker.py")
    audit = site.printed("guide/topics", "audit.py")
    for step in itertools.count():
        site.lists("orders")
        accepts(f"{url}/orders/item-{step}")
        worker.prints(f"item-{step}")
        billing.prints(f"item-{step}")
        site.client.topics.publish("payments.received", f"payment-{step}")
        audit.prints(f"payment-{step}")
        yield


def elections(site: Site) -> Iterator[None]:
    """A synchronous leader and a candidate of each kind; `reference` has the asyncio leader."""
    leader = site.printed("guide/elections", "sync_scheduler.py")
    leader.prints("leading")
    site.printed("guide/elections", "sync_scheduler.py")
    site.printed("guide/elections", "scheduler.py")
    while True:
        block_until("two candidates", lambda: site.client.elections.get("scheduler").waiting == 2)
        site.sees_writes("jobs/next")
        yield


def reference(site: Site) -> Iterator[None]:
    """The programs of the reference pages."""
    site.printed("guide/elections", "scheduler.py")
    site.printed("extras/groups", "shards.py")
    site.printed("building/services", "drain.py")
    checkout = site.printed("extras/config", "checkout.py")
    site.printed("extras/schedules", "scheduled.py").prints("ready")
    for items in itertools.count(70):
        site.sees_writes("jobs/next")
        site.sees_writes("shards/7")
        site.lists("orders")
        site.client.config.put("checkout", {"max_items": items})
        checkout.prints(f"{items} without")
        site.client.schedules.run("nightly-report")
        site.takes("reports/last")
        yield


def other_protocols(site: Site) -> Iterator[None]:
    """Shell scripts, a plain WebSocket client, and gRPC."""
    site.start("bash", site.copy("building/browser", "register.sh"))
    script = site.start("bash", site.copy("building/browser", "subscribe.sh"))
    subscriber = site.printed("building/topics", "subscriber.py")
    port = free_port()
    site.registered("payments", port, site.copy("building/services", "payments.py"), str(port))
    site.lists("payments")
    caller = site.printed("building/services", "follow_balance.py")
    for step in itertools.count():
        site.lists("orders")
        site.lists("payments")
        site.client.topics.publish("builds.done", f"build-{step}")
        script.prints(f"build-{step}")
        subscriber.prints(f"build-{step}")
        caller.skip_output()
        caller.prints("has 100")
        yield


def fastapi(site: Site) -> Iterator[None]:
    """The applications of the FastAPI guide."""
    site.asgi("inventory", "building/web-frameworks")
    orders = site.asgi("orders", "building/web-frameworks")
    complete = site.asgi("orders_app", "building/web-frameworks")
    while True:
        site.lists("orders", 2)
        site.lists("inventory")
        accepts(f"{orders}/orders/tea")
        accepts(f"{complete}/orders?items=1")
        site.takes("reconciled")
        block_until("the schedule", site.client.schedules.list)
        site.client.schedules.run("nightly-report")
        site.takes("reports/last")
        yield


def relay(site: Site) -> Iterator[None]:
    """The browser guide's relay, with a page that reconnects whenever a response ends."""
    (site.folder / "accounts.py").write_text("def current_user():\n    return 'ada'\n")
    site.copy("building/browser", "page_user.py")
    url = f"{site.asgi('relay', 'building/browser')}/notifications?user=ada"
    site.programs[0].prints("Uvicorn running")

    def received() -> Generator[str, None, None]:
        after = "0"
        while True:
            with httpx.stream(
                "GET", f"{url}&after={after}", timeout=PATIENCE_SECONDS, trust_env=False
            ) as response:
                for line in response.raise_for_status().iter_lines():
                    if line.startswith("id: "):
                        after = line.removeprefix("id: ")
                    elif line.startswith("data: "):
                        yield line

    lines = site.stack.enter_context(closing(received()))
    for step in itertools.count():
        site.client.topics.publish(user_topic("users.{user}", "app:ada"), f"news-{step}")
        assert next(lines) == f'data: "news-{step}"'
        yield


def small_examples(site: Site) -> Iterator[None]:
    """The single files in examples/."""
    site.asgi("examples.catalog")
    orders = site.asgi("examples.orders")
    site.python("-m", "examples.counter", EVERY="1s")
    site.python("-m", "examples.quotes")

    def price() -> object:
        with suppress(NotServed):
            return site.client.topics.request("price", "honey", timeout=PATIENCE_SECONDS)
        return None

    while True:
        site.lists("catalog")
        accepts(f"{orders}/orders/tea")
        site.sees_writes("counted/")
        block_until("a price", price)
        yield


def order_system(site: Site) -> Iterator[None]:
    """All parts of the order system."""
    agent = site.stack.enter_context(AgentProcess(site.folder / "agent", site.server.url))
    site.environment["CONSUL_HTTP_ADDR"] = f"127.0.0.1:{agent.port}"
    for part in ("web", "worker", "scheduler", "supplier", "customer", "shipping"):
        site.python("-m", f"examples.order_system.{part}")
    viewer = site.python("-m", "examples.order_system.viewer")
    site.wsgi("invoices", "examples.order_system.invoices:app")
    nodejs.install_client(site.folder)
    (site.folder / "node_modules/undici").mkdir()
    (site.folder / "node_modules/undici/index.js").write_text(UNDICI)
    shutil.copy(ROOT / "examples/order_system/checkout.mjs", site.folder)
    checkout = site.start(nodejs.node(), "checkout.mjs")
    while True:
        checkout.prints("placed")
        viewer.prints("settled by")
        viewer.prints("leads the schedulers")
        site.sees_writes("demo/report")
        site.sees_writes("demo/stock")
        yield


def flask_taskiq_and_apscheduler(site: Site) -> Iterator[None]:
    """The examples for these frameworks, which the guides print."""
    for name in ("with_flask", "with_taskiq", "with_apscheduler"):
        _copy_example(site, name)
    shop = site.wsgi("shop", "shop:app")
    scheduler = site.python("reports.py")
    worker = site.python("-m", "taskiq", "worker", "tasks:broker", "--workers", "1")
    worker.prints("Listening started")
    while True:
        site.lists("shop")
        accepts(f"{shop}/invoices")
        scheduler.prints("leads")
        assert run(site.folder, site.environment, "tasks.py") == "ada owes 12.50\n"
        yield


def django_and_celery(site: Site) -> Iterator[None]:
    """The examples for these frameworks; Celery's broker is a folder."""
    for name in ("with_django", "with_celery"):
        _copy_example(site, name)
    run(site.folder, site.environment, "manage.py", "migrate")
    shop = site.wsgi("shop", "shop.wsgi")
    (site.folder / "queue").mkdir()
    (site.folder / "local.py").write_text(CELERY)
    site.environment["CELERY_BROKER_URL"] = "filesystem://"
    beat = site.python("-m", "celery", "-A", "local", "beat", "-S", "coordinator", "-l", "info")
    site.python("-m", "celery", "-A", "local", "worker", "-c", "1", "-l", "info").prints("ready.")
    while True:
        accepts(f"{shop}/invoices")
        beat.prints("Leading")
        run(site.folder, site.environment, "-c", "import local, tasks; tasks.report.delay()")
        site.takes("reports/last")
        yield


SCENARIOS = (
    tutorial,
    elections,
    reference,
    other_protocols,
    fastapi,
    relay,
    small_examples,
    order_system,
    flask_taskiq_and_apscheduler,
    django_and_celery,
)
