"""Runs a scheduler in the elected process while the other processes stand by."""

import time

from apscheduler.jobstores.sqlalchemy import SQLAlchemyJobStore
from apscheduler.schedulers.background import BackgroundScheduler

from coordinator_sdk.sync import Client

client = Client()
scheduler = BackgroundScheduler(
    jobstores={"default": SQLAlchemyJobStore("sqlite:///jobs.db")},  # Use a shared database.
    job_defaults={"misfire_grace_time": 3600},
)


def report():
    client.kv.put("reports/last", time.ctime())


def lead(term):
    if scheduler.get_job("report") is None:
        scheduler.add_job("reports:report", "interval", hours=1, id="report")
    scheduler.resume()
    try:
        print("leads", flush=True)
        term.lost.wait()
    finally:
        scheduler.pause()


def main():
    scheduler.start(paused=True)
    client.elections.run("reports", lead)


if __name__ == "__main__":
    main()
