"""Two models in two databases. The variables of misuse/banks.py name the servers."""

from __future__ import annotations

import asyncio
import faulthandler
import unittest
import warnings
from collections.abc import Callable
from typing import Any

from banks import NAMES, A, B, connect_observer, url
from sqlalchemy import create_engine, exc, orm, util
from sqlalchemy.ext.asyncio import create_async_engine

import gavel
import gavel.sqlalchemy


class Base(orm.DeclarativeBase):
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    #: Its unique constraint is deferred.
    code: orm.Mapped[int | None]


class Order(Base):
    __tablename__ = "session_order"
    twins = orm.relationship("Order", primaryjoin="remote(foreign(Order.code)) == Order.id", viewonly=True)


class Invoice(Base):
    __tablename__ = "session_invoice"


MODELS = (Order, Invoice)
OBSERVERS = [connect_observer(dsn) for dsn in (A, B)]


def clear_tables() -> None:
    for observer in OBSERVERS:
        observer.execute("DELETE FROM session_order; DELETE FROM session_invoice")


def read_rows(invoices_at: int = 1) -> list[list[Any]]:
    places = zip((OBSERVERS[0], OBSERVERS[invoices_at]), MODELS)
    return [at.execute(f"SELECT id, code FROM {model.__tablename__} ORDER BY id").fetchall() for at, model in places]


def run_in_greenlet(function: Callable[[], None]) -> None:
    """Runs blocking calls on engines for asyncio, as each method of AsyncSession does."""
    asyncio.run(util.greenlet_spawn(function))


class Shop(unittest.TestCase):
    def setUp(self) -> None:
        faulthandler.dump_traceback_later(900, exit=True)
        warnings.simplefilter("error", exc.SAWarning)
        clear_tables()

    def connect(self, driver: str = "psycopg", *, plain_commit: bool = True, first: str = A, **options: Any) -> None:
        create: Any = create_async_engine if "async" in driver else create_engine
        self.engines = [create(url(dsn, driver), **options) for dsn in (first, B)]
        self.client = self.enterContext(gavel.connect(dict(zip(NAMES, self.engines)), plain_commit=plain_commit))
        for engine in self.engines:
            if create is create_engine:
                self.addCleanup(engine.dispose)
        self.binds: Any = {model: getattr(e, "sync_engine", e) for model, e in zip(MODELS, self.engines)}
        self.Session = orm.sessionmaker(class_=gavel.sqlalchemy.Session, binds=self.binds)

    def expect_rows(self, orders: int, invoices: int) -> None:
        """Also checks that all connections are back in their pools."""
        self.assertEqual([len(rows) for rows in read_rows()], [orders, invoices])
        self.assertEqual([engine.pool.checkedout() for engine in self.engines], [0, 0])
