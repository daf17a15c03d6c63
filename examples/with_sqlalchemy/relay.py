"""The leader publishes each row of the outbox, and then deletes it."""

import time

from outbox import Outgoing, engine
from sqlalchemy import delete, select

from coordinator_sdk.sync import Client, Leadership


def relay(term: Leadership) -> None:
    while not term.asked_to_leave:
        term.check()
        with engine.connect() as connection:
            rows = connection.execute(select(Outgoing).order_by(Outgoing.position).limit(100)).all()
        for row in rows:
            client.topics.publish(row.topic, row.payload, id=row.id, guard=term)
            with engine.begin() as connection:
                connection.execute(delete(Outgoing).where(Outgoing.id == row.id))
        if not rows:
            time.sleep(0.2)


with Client(connect_timeout=0) as client:
    client.elections.run("outbox", relay)
