"""An order and its message are committed together, or not at all."""

import os
from uuid import uuid4

from sqlalchemy import create_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column


class Base(DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "orders"
    reference: Mapped[str] = mapped_column(primary_key=True)


class Outgoing(Base):
    __tablename__ = "outbox"
    position: Mapped[int] = mapped_column(primary_key=True)
    id: Mapped[str] = mapped_column(unique=True, default=lambda: uuid4().hex)
    topic: Mapped[str]
    payload: Mapped[bytes]


engine = create_engine(os.environ.get("DATABASE_URL", "sqlite:///shop.db"))


def place_order(session: Session, reference: str) -> None:
    session.add(Order(reference=reference))
    session.add(Outgoing(topic="orders.created", payload=reference.encode()))


if __name__ == "__main__":
    Base.metadata.create_all(engine)
    with Session(engine) as session, session.begin():
        place_order(session, uuid4().hex)
