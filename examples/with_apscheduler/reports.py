"""Runs a scheduler in the elected process while the other processes stand by."""

import signal
import sys
import time

from apscheduler.jobstores.sqlalchemy import SQLAlchemyJobStore
from apscheduler.schedulers.background import BackgroundScheduler

from coordinator_sdk import CoordinatorError
from coordinator_sdk.sync import Client

client = Client()
scheduler = BackgroundScheduler(
    jobstores={"default": SQLAlchemyJobStore("sqlite:///jobs.db")},  # Use a shared database.
    job_defaults={"misfire_grace_time": 3600},
)


def report():
    client.kv.put("reports/last", time.ctime())


def main():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())  # Resign on shutdown.
    scheduler.start(paused=True)
    while True:
        try:
            with client.elections.lead("reports") as term:
                if scheduler.get_job("report") is None:
                    scheduler.add_job("reports:report", "interval", hours=1, id="report")
                scheduler.resume()
                print("leads", flush=True)
                term.lost.wait()
        except CoordinatorError as error:  # Leadership lost, or cluster unreachable.
            print(error, flush=True)
        finally:
            scheduler.pause()
        time.sleep(1)


if __name__ == "__main__":
    main()
