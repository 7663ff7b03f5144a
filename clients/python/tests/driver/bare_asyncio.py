"""psycopg 3 for asyncio, and asyncpg."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from typing import Any

import asyncpg
import psycopg
import psycopg_pool

from .library import BANKS, Library, Steps


class FixtureEnd(Exception):
    pass


class Asynchronous(Library):
    asynchronous = True

    async def sql(self, at: str, text: str) -> None:
        await self.at[at].execute(text)

    async def nested(self, at: str, steps: Steps) -> None:
        async with self.at[at].transaction():
            await steps()

    @contextlib.asynccontextmanager
    async def fixture(self) -> AsyncIterator[Library]:
        await self.connect()
        with contextlib.suppress(FixtureEnd):
            async with self.at[BANKS[0]].transaction(), self.at[BANKS[1]].transaction():
                yield self.using(self.at)
                raise FixtureEnd

    async def join_blocking(self, tx: Any) -> None:
        with psycopg.connect(self.databases[BANKS[0]]) as connection:
            await tx.join(BANKS[0], connection)

    async def join_unawaited(self, tx: Any) -> None:
        tx.join(BANKS[0], self.at[BANKS[0]])
        await self.sql(BANKS[0], "SELECT 1")


class Psycopg(Asynchronous):
    version = psycopg.__version__
    package, error_classes = "psycopg", (psycopg.IntegrityError, psycopg.Error)

    async def create_pool(self, dsn: str) -> Any:
        pool = psycopg_pool.AsyncConnectionPool(dsn, min_size=0, max_size=8, open=False)
        await pool.open()
        return pool

    def borrow(self, pool: Any) -> Any:
        return pool.connection()

    async def connect(self) -> None:
        for bank, dsn in self.databases.items():
            if bank not in self.at or self.at[bank].closed:
                threshold = None if self.has_pooler else 5
                self.at[bank] = await psycopg.AsyncConnection.connect(dsn, prepare_threshold=threshold)

    async def add(self, at: str, account: str, amount: int) -> None:
        await self.at[at].execute("UPDATE acct SET bal = bal + %s WHERE id = %s", (amount, account))


class Asyncpg(Asynchronous):
    version = asyncpg.__version__
    package, error_classes = "asyncpg", (asyncpg.IntegrityConstraintViolationError, asyncpg.PostgresError)

    async def create_pool(self, dsn: str) -> Any:
        return await asyncpg.create_pool(dsn, min_size=0, max_size=8)

    def borrow(self, pool: Any) -> Any:
        return pool.acquire()

    async def connect(self) -> None:
        for bank, dsn in self.databases.items():
            if bank not in self.at or self.at[bank].is_closed():
                self.at[bank] = await asyncpg.connect(dsn, statement_cache_size=0 if self.has_pooler else 100)

    async def add(self, at: str, account: str, amount: int) -> None:
        await self.at[at].execute("UPDATE acct SET bal = bal + $1 WHERE id = $2", amount, account)

    async def local(self, at: str, steps: Steps) -> None:
        await self.connect()
        await self.nested(at, steps)

    async def begin(self, at: str) -> None:
        await self.sql(at, "BEGIN")

    async def commit(self, at: str) -> None:
        await self.sql(at, "COMMIT")

    async def rollback(self, at: str) -> None:
        await self.sql(at, "ROLLBACK")

    async def join_pool(self, tx: Any) -> None:
        async with asyncpg.create_pool(self.databases[BANKS[0]], min_size=0) as pool:
            await tx.join(BANKS[0], pool)

    async def join_begun(self, tx: Any) -> None:
        async with self.at[BANKS[0]].transaction():
            await self.join(tx)
