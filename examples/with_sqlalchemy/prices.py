"""Only the lock's newest holder can change prices."""

from sqlalchemy import create_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

from coordinator_sdk import GuardFailed
from coordinator_sdk.contrib.sqlalchemy import Fences
from coordinator_sdk.sync import Client


class Base(DeclarativeBase):
    pass


class Price(Base):
    __tablename__ = "prices"
    item: Mapped[str] = mapped_column(primary_key=True)
    cents: Mapped[int]


fences = Fences(Base.metadata)
engine = create_engine("sqlite:///shop.db")
Base.metadata.create_all(engine)  # Alembic also detects the fence table.


def set_price(held, cents):
    with Session(engine) as session, session.begin():
        fences.guard(session, held)  # Call this first in the transaction.
        session.merge(Price(item="bread", cents=cents))


client = Client()
with client.locks.lock("prices") as lock:
    set_price(lock, 250)
    stale = lock.guard()
with client.locks.lock("prices") as lock:
    set_price(lock, 300)
try:
    set_price(stale, 199)  # The first holder resumes after a pause.
except GuardFailed as error:
    print(error)
