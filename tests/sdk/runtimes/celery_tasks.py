"""A Celery worker that sends itself two tasks, which query Django's database under a lock."""

import importlib

from celery import Celery, signals

from coordinator_sdk.sync import Client

app = Celery(broker="memory://")
client = Client()


@app.task
def query():
    with client.locks.lock("query", ttl=600):
        importlib.import_module("django.db").connection.cursor().execute("select 1")
        client.topics.publish("queried", "")


@signals.worker_ready.connect
def send_tasks(**_):
    query.delay()
    query.delay()
