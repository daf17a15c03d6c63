"""A Celery beat scheduler that is active in only one process at a time.

Start it on as many hosts as you like::

    celery -A shop beat -S coordinator

It also works inside a worker that is started with ``celery worker -B``.
"""

from __future__ import annotations

import contextlib
import threading
import time
from datetime import datetime
from functools import partial
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from celery import beat
from celery.exceptions import ImproperlyConfigured
from kombu.exceptions import OperationalError

from .._connection.process import process_facts
from ..errors import ClientClosed, CoordinatorError
from ..sync import Client

if TYPE_CHECKING:
    from collections.abc import Callable

    from ..sync import Leadership

__all__ = ["Scheduler"]

AGAIN_SECONDS = 1.0
"""Pause before a failed campaign is retried."""
WAIT_SECONDS = 1.0
"""How long one tick waits for the election."""
_BROKER_RETRIES = 1
"""How often a failed connection to the broker is retried before the leader resigns."""


class Candidacy(threading.Thread):
    """Campaigns in a background thread, so that beat keeps responding to pings.

    Attributes:
        term: The leadership that it won; None if the client was closed first.
    """

    def __init__(self, lead: Callable[[], Leadership]) -> None:
        super().__init__(name="beat-candidacy", daemon=True)
        self.term: Leadership | None = None
        self._lead = lead

    def run(self) -> None:
        """Campaign, retrying after errors; an outage is logged once."""
        reported: type[CoordinatorError] | None = None
        while True:
            try:
                self.term = self._lead().campaign()
                return
            except ClientClosed:
                return
            except CoordinatorError as error:
                if type(error) is not reported:
                    beat.logger.warning("beat: Cannot join the election yet: %s", error)
                    reported = type(error)
                time.sleep(AGAIN_SECONDS)


class Scheduler(beat.Scheduler):
    """A scheduler that is active in one process at a time, while the others stand by.

    It uses ``beat_schedule`` unchanged. The leader records in the cluster that a task is due, and
    then sends it. A successor therefore continues from there, and a leader that was disconnected or
    paused sends no more tasks, because the cluster rejects its write. A leader that cannot reach
    the broker resigns, so that a standby can take over.

    Attributes:
        ttl: Seconds after which a crashed beat process is replaced.
        key_prefix: The key prefix for the last run times. The client needs write access to it.
    """

    ttl: float = 10.0
    key_prefix: str = "celery/beat/"
    max_interval = 5

    def __init__(self, app: Any, *args: Any, **options: Any) -> None:
        self._client: Client | None = None
        self._candidacy: Candidacy | None = None
        self._term: Leadership | None = None
        self._has_send_failed = False
        super().__init__(app, *args, **options)

    def make_client(self) -> Client:
        """Create the client from the environment; override this to configure it."""
        return Client()

    @property
    def election(self) -> str:
        """Name of the election."""
        if not self.app.main:
            raise ImproperlyConfigured(
                'the application needs a name, as in Celery("shop"): unnamed applications would '
                "share one election, and only one of them would send its tasks"
            )
        return f"celery/beat/{self.app.main}"

    def _key(self, client: Client, entry: str) -> str:
        """Return the key with an entry's last run time; an empty ``entry`` yields their prefix."""
        # Elections belong to a namespace, keys do not.
        parts = (quote(place, safe="") for place in (client.namespace, self.app.main or "celery"))
        return self.key_prefix + "/".join((*parts, entry))

    @property
    def info(self) -> str:
        """The line that beat shows at startup."""
        return f"    . election -> {self.election}"

    def setup_schedule(self) -> None:
        """Load ``beat_schedule``, and add Celery's own entries, such as the result cleanup."""
        # The base class does this in the other order, so its merge removes the default entries.
        self.merge_inplace(self.app.conf.beat_schedule)
        self.install_default_entries(self.schedule)

    def tick(self, *args: Any, **options: Any) -> float:
        """Send the tasks that are due, or wait briefly to be elected."""
        if self._client is None:
            self._client = self.make_client()
        try:
            if self._term is None:
                self._await_election(self._client)
            if self._term is None:
                return 0.0
            self._term.check()
            if self._term.asked_to_leave:
                self._step_down("was asked to leave")
                return 0.0
            interval: float = super().tick(*args, **options)
        except ClientClosed:  # a signal ends beat
            raise
        except CoordinatorError as error:
            self._step_down(error)
            return AGAIN_SECONDS
        except OperationalError as error:
            self._step_down(f"the broker is unreachable: {error}")
            self._disconnect_broker()
            return AGAIN_SECONDS
        return interval

    def apply_entry(self, entry: beat.ScheduleEntry, producer: Any = None) -> None:
        """Send a task, and check the broker if that fails.

        Raises:
            OperationalError: The broker is unreachable.
        """
        self._has_send_failed = False
        super().apply_entry(entry, producer)
        if self._has_send_failed:
            self._disconnect_broker()
            self._connect_broker()

    def apply_async(self, *args: Any, **options: Any) -> Any:
        """Send a task; record any failure, because Celery's `apply_entry` only logs it."""
        try:
            return super().apply_async(*args, **options)
        except beat.SchedulingError:
            self._has_send_failed = True
            raise

    def _connect_broker(self) -> None:
        """Connect to the broker. Celery itself would retry for most of an hour, while leading.

        Raises:
            OperationalError: It is unreachable.
        """
        retries = max(_BROKER_RETRIES, len(self.connection.alt))  # Try every failover URL.
        self.connection.ensure_connection(max_retries=retries, interval_start=AGAIN_SECONDS)

    def _disconnect_broker(self) -> None:
        """Discard the cached connection, which may be broken without knowing it."""
        self.__dict__.pop("producer", None)
        connection = self.__dict__.pop("connection", None)
        if connection is not None:
            connection.collect()

    def _await_election(self, client: Client) -> None:
        """Wait briefly to be elected, and then continue where the last leader stopped."""
        if self._candidacy is None:
            self.logger.info("beat: Standing by for %r.", self.election)
            lead = partial(client.elections.lead, value=process_facts()[1], ttl=self.ttl)
            self._candidacy = Candidacy(partial(lead, self.election))
            self._candidacy.start()
        self._candidacy.join(WAIT_SECONDS)
        if not self._candidacy.is_alive():
            self._term, self._candidacy = self._candidacy.term, None
        if self._term is not None:
            self._load_last_runs(client, self._term)
            self.logger.info("beat: Leading %r.", self.election)

    def _step_down(self, reason: object) -> None:
        self.logger.warning("beat: No longer leading: %s", reason)
        term, self._term = self._term, None
        if term is not None and term.held:
            with contextlib.suppress(CoordinatorError):
                term.resign()

    def _load_last_runs(self, client: Client, term: Leadership) -> None:
        """Load the last run times that the previous leader saved, and delete obsolete ones."""
        prefix = self._key(client, "")
        last_runs = {pair.key.decode(): pair.value for pair in client.kv.range(prefix=prefix).kvs}
        for entry in self.schedule.values():
            now = entry.default_now()
            last_run = last_runs.pop(prefix + entry.name, None)
            if last_run is None:
                entry.last_run_at = now
                self._save_last_run(client, term, entry)
            else:
                entry.last_run_at = datetime.fromisoformat(last_run.decode()).astimezone(now.tzinfo)
        for key in last_runs:
            client.kv.delete(key, guard=term)
        self.populate_heap()  # Celery rebuilds its queue of due times.

    def _save_last_run(self, client: Client, term: Leadership, entry: beat.ScheduleEntry) -> None:
        client.kv.put(self._key(client, entry.name), entry.last_run_at.isoformat(), guard=term)

    def reserve(self, entry: beat.ScheduleEntry) -> beat.ScheduleEntry:
        """Record that a task is due, before it is sent.

        Raises:
            OperationalError: The broker is unreachable; the task stays due for the next leader.
        """
        if self._term is not None:
            self._connect_broker()
        following = super().reserve(entry)
        if self._client is not None and self._term is not None:
            self._save_last_run(self._client, self._term, following)
        return following

    def close(self) -> None:
        """Close the scheduler, so that a standby takes over immediately."""
        term = self._term or (self._candidacy.term if self._candidacy else None)
        client, self._client, self._term, self._candidacy = self._client, None, None, None
        try:
            super().close()
        finally:
            if term is not None:  # Closing would not release what another thread has acquired.
                with contextlib.suppress(CoordinatorError):
                    term.resign()
            if client is not None:
                client.close()
