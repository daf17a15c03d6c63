"""Celery tasks with cluster-wide concurrency limits."""

import time

from celery import Celery

from coordinator_sdk import AcquireTimeout
from coordinator_sdk.sync import Client

app = Celery("shop", broker="redis://127.0.0.1")
app.conf.beat_schedule = {"hourly": {"task": "tasks.report", "schedule": 3600}}
client = Client()  # Each worker connects on its first call.


@app.task(soft_time_limit=50, time_limit=60, autoretry_for=[AcquireTimeout], retry_backoff=True)
def report():
    with client.locks.lock("report", timeout=5) as lock:
        client.kv.put("reports/last", time.ctime(), guard=lock)


@app.task
@client.locks.semaphore("gpu", limit=2)
def render(picture):
    client.kv.put(f"pictures/{picture}", "rendered")
