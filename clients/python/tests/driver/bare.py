"""psycopg 3 and psycopg2, blocking."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Iterator
from typing import Any

import psycopg
import psycopg2
import psycopg2.extras
import psycopg2.pool

import gavel.psycopg2

from .library import BANKS, Library, Steps

ADD = "UPDATE acct SET bal = bal + %s WHERE id = %s"


class Lookalike:
    """Has the attributes of a connection, and does nothing."""

    autocommit = closed = False

    def cursor(self) -> Lookalike:
        return self


class Blocking(Library):
    def open(self, dsn: str) -> Any:
        raise NotImplementedError

    async def connect(self) -> None:
        for bank, dsn in self.databases.items():
            if bank not in self.at or self.at[bank].closed:
                self.at[bank] = self.open(dsn)

    async def sql(self, at: str, text: str) -> None:
        with self.at[at].cursor() as cursor:
            cursor.execute(text)

    async def add(self, at: str, account: str, amount: int) -> None:
        with self.at[at].cursor() as cursor:
            cursor.execute(ADD, (amount, account))

    async def run_autocommit(self, at: str, text: str) -> None:
        await self.connect()
        before, self.at[at].autocommit = self.at[at].autocommit, True
        try:
            await self.sql(at, text)
        finally:
            self.at[at].autocommit = before

    async def join_lookalike(self, tx: Any) -> None:
        tx.join(BANKS[0], Lookalike())

    async def join_aiomysql(self, tx: Any) -> None:
        tx.join(BANKS[0], type("Connection", (), {"__module__": "aiomysql.connection"})())


class Psycopg(Blocking):
    version = psycopg.__version__
    package, error_classes = "psycopg", (psycopg.IntegrityError, psycopg.Error)
    autocommit = False

    async def create_pool(self, dsn: str) -> Any:
        import psycopg_pool

        return psycopg_pool.ConnectionPool(dsn, min_size=0, max_size=32, open=True)

    def borrow(self, pool: Any) -> Any:
        return pool.connection()

    @contextlib.asynccontextmanager
    async def fixture(self) -> AsyncIterator[Library]:
        await self.connect()
        with self.at[BANKS[0]].transaction(force_rollback=True), self.at[BANKS[1]].transaction(force_rollback=True):
            yield self.using(self.at)

    def open(self, dsn: str) -> Any:
        return psycopg.connect(dsn, autocommit=self.autocommit, prepare_threshold=None if self.has_pooler else 5)

    async def nested(self, at: str, steps: Steps) -> None:
        with self.at[at].transaction():
            await steps()

    async def join_pool(self, tx: Any) -> None:
        import psycopg_pool

        tx.join(BANKS[0], psycopg_pool.ConnectionPool(self.databases[BANKS[0]], open=False))

    async def join_pipeline(self, tx: Any) -> None:
        with self.at[BANKS[0]].pipeline():
            await self.join(tx)


class PsycopgAutocommit(Psycopg):
    autocommit = True

    async def local(self, at: str, steps: Steps) -> None:
        await self.connect()
        await self.nested(at, steps)


class PsycopgTraced(Psycopg):
    """OpenTelemetry traces by a class of cursors, or by a proxy for the connection. The banks have one each."""

    def open(self, dsn: str) -> Any:
        from opentelemetry.instrumentation import dbapi
        from opentelemetry.instrumentation.psycopg import PsycopgInstrumentor

        if dsn == self.databases[BANKS[0]]:
            return dbapi.instrument_connection("driver", super().open(dsn), "postgresql")
        return PsycopgInstrumentor.instrument_connection(super().open(dsn))


class Psycopg2Plain(Blocking):
    version = psycopg2.__version__.split()[0]  # type: ignore[attr-defined,unused-ignore]
    package, error_classes = "psycopg2", (psycopg2.IntegrityError, psycopg2.Error)

    def open(self, dsn: str) -> Any:
        return psycopg2.connect(dsn)

    async def join_pool(self, tx: Any) -> None:
        tx.join(BANKS[0], psycopg2.pool.SimpleConnectionPool(0, 1, self.databases[BANKS[0]]))


class Psycopg2(Psycopg2Plain):
    async def create_pool(self, dsn: str) -> Any:
        return psycopg2.pool.ThreadedConnectionPool(1, 32, dsn, connection_factory=gavel.psycopg2.Connection)

    @contextlib.contextmanager
    def borrow(self, pool: Any) -> Iterator[Any]:
        connection = pool.getconn()
        try:
            yield connection
        finally:
            pool.putconn(connection)

    def open(self, dsn: str) -> Any:
        return psycopg2.connect(dsn, connection_factory=gavel.psycopg2.Connection)

    async def sql(self, at: str, text: str) -> None:
        with self.at[at].cursor(cursor_factory=psycopg2.extras.RealDictCursor) as cursor:
            cursor.execute(text)
