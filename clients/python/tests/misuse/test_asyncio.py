"""Habits and mistakes of programs with asyncio."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import unittest
import warnings
from collections.abc import AsyncIterator, Coroutine, Generator
from typing import Any
from unittest import mock

import asyncpg
import psycopg
from banks import NAMES, A, B, Banks, url
from sqlalchemy import text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

import gavel
from gavel._postgres.branch import PostgresBranch
from gavel._postgres.statements import tag_keys

LIBRARIES = ("psycopg", "asyncpg", "sqlalchemy")


class CancelAt:
    """Runs a coroutine, and cancels its task when it suspends for the n-th time."""

    def __init__(self, n: int, coroutine: Coroutine[Any, Any, None]) -> None:
        self.left, self.coroutine = n, coroutine

    def __await__(self) -> Generator[Any, None, None]:
        task, error = asyncio.current_task(), None
        assert task is not None
        while True:
            try:
                future = self.coroutine.throw(error) if error else self.coroutine.send(None)
            except StopIteration:
                return
            self.left -= 1
            if self.left <= 0:
                task.cancel()  # It is repeated at each later await, as anyio does.
            try:
                error = yield future
            except asyncio.CancelledError as cancelled:
                error = cancelled


class TestAsyncio(Banks, unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.pools = [await asyncpg.create_pool(dsn, min_size=0, max_size=1) for dsn in (A, B)]
        self.engines = [create_async_engine(url(dsn, "asyncpg"), pool_size=1, max_overflow=0) for dsn in (A, B)]
        for pool, engine in zip(self.pools, self.engines):
            self.addAsyncCleanup(pool.close)
            self.addAsyncCleanup(engine.dispose)

    @contextlib.asynccontextmanager
    async def pair(self, library: str) -> AsyncIterator[list[Any]]:
        self.sql: Any = text if library == "sqlalchemy" else str
        async with contextlib.AsyncExitStack() as stack:
            blocks: list[Any]
            if library == "psycopg":
                blocks = [await psycopg.AsyncConnection.connect(dsn) for dsn in (A, B)]
            else:
                blocks = (
                    [p.acquire() for p in self.pools] if library == "asyncpg" else [*map(AsyncSession, self.engines)]
                )
            yield [await stack.enter_async_context(block) for block in blocks]

    async def transfer(self, a: Any, b: Any) -> None:
        async with self.client.transaction(*NAMES) as self.tx:
            await self.tx.join("bank_a", a)
            await self.tx.join("bank_b", b)
            await a.execute(self.sql(self.debit))
            await b.execute(self.sql(self.credit))

    async def test_cancellation_at_any_await_is_all_or_nothing(self) -> None:
        async def cancelled(n: int, a: Any, b: Any) -> None:
            await CancelAt(n, self.transfer(a, b))

        moved = 0
        for library in LIBRARIES:
            for n in itertools.count(1):
                async with self.pair(library) as (a, b):
                    vars(self).pop("tx", None)
                    task = asyncio.create_task(cancelled(n, a, b))
                    await asyncio.wait([task])
                    moved += 30 if hasattr(self, "tx") and self.tx.committed else 0
                    self.assertEqual(await asyncio.to_thread(self.changes), (-moved, moved), (library, n))
                if not task.cancelled():
                    task.result()
                    break
            self.assertGreater(n, 5)
        self.assertGreaterEqual(moved, 90)

    async def test_cancellation_during_the_prepare_rolls_back(self) -> None:
        async def cancel_after(branch: PostgresBranch, **options: bool) -> object:
            votes.append(vote := await prepare(branch, **options))
            if len(votes) == 2:
                task.cancel()
                await branch.scope.wait_until(branch.scope.has_failed)
            return vote

        votes: list[object] = []
        prepare = PostgresBranch.prepare
        async with self.pair("psycopg") as (a, b):
            with mock.patch.object(PostgresBranch, "prepare", cancel_after), self.assertRaises(asyncio.CancelledError):
                task = asyncio.create_task(self.transfer(a, b))
                await task
        self.assertEqual(self.changes(), (0, 0))

    async def test_close_all_rolls_back(self) -> None:
        self.credit += "; CLOSE ALL"
        for library in "psycopg", "asyncpg":
            async with self.pair(library) as (a, b):
                with self.assertRaises(gavel.Aborted):
                    await self.transfer(a, b)
        self.assertEqual(self.changes(), (0, 0))

    async def test_promoted_branch_has_its_tag_after_a_rollback_to_a_savepoint(self) -> None:
        tags = (
            "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND classid = %s::int AND objid = %s::int "
            "AND database = (SELECT oid FROM pg_database WHERE datname = current_database())"
        )
        with gavel.connect() as client, psycopg.connect(A) as observer:
            for library in LIBRARIES:
                async with self.pair(library) as (a, b), client.transaction() as tx:
                    await (await tx.join("bank_a", a)).execute(self.sql(self.debit))
                    await a.execute(self.sql("SAVEPOINT s"))
                    await tx.join("bank_b", b)
                    await a.execute(self.sql("ROLLBACK TO s"))
                    self.assertEqual(observer.execute(tags, tag_keys(tx.id)).fetchone(), (1,), library)

    async def test_concurrent_joins_promote_a_plain_transaction_once(self) -> None:
        async def work(name: str, connection: Any, statement: str) -> None:
            await (await tx.join(name, connection)).execute(self.sql(statement))

        with gavel.connect() as client:
            for library in LIBRARIES:
                async with self.pair(library) as (a, b):
                    async with client.transaction() as tx:
                        self.assertEqual(tx.id, "")
                        await asyncio.gather(work("bank_a", a, self.debit), work("bank_b", b, self.credit))
                    async with client.transaction() as tx:
                        await asyncio.gather(tx.join("bank_a", a), tx.join("bank_b", b))
                        await a.execute(self.sql(self.debit))
                        await b.execute(self.sql(self.credit))
                    self.assertNotEqual(tx.id, "")
        self.assertEqual(self.changes(), (-180, 180))

    async def test_error_in_one_half_of_gather_ends_the_other(self) -> None:
        job = self.block_credit()
        for library in LIBRARIES:
            async with self.pair(library) as (a, b):
                with self.assertRaisesRegex(Exception, "division by zero"):
                    async with self.client.transaction(*NAMES, timeout=600) as tx:
                        await asyncio.gather(tx.join("bank_a", a), tx.join("bank_b", b))
                        credit = asyncio.ensure_future(b.execute(self.sql(self.credit)))
                        await asyncio.gather(credit, a.execute(self.sql("SELECT 1/0")))
                with self.assertRaises(gavel.Error):
                    await credit
                await b.execute(self.sql("SELECT 1"))
        job.rollback()
        self.assertEqual(self.changes(), (0, 0))

    async def test_statement_that_is_still_running_aborts(self) -> None:
        job = self.block_credit()
        async with self.pair("asyncpg") as (a, b):
            with self.assertRaisesRegex(gavel.Aborted, "still running"):
                async with self.client.transaction(*NAMES, timeout=600) as tx:
                    credit = asyncio.ensure_future((await tx.join("bank_b", b)).execute(self.credit))
                    await (await tx.join("bank_a", a)).execute(self.debit)
            await asyncio.gather(credit, return_exceptions=True)
        job.rollback()
        self.assertEqual(self.changes(), (0, 0))

    async def test_ignored_timeout_of_a_statement_aborts(self) -> None:
        job = self.block_credit()
        async with self.pair("asyncpg") as (a, b):
            with self.assertRaisesRegex(gavel.Aborted, "interrupted"):
                async with self.client.transaction(*NAMES) as tx:
                    await (await tx.join("bank_a", a)).execute(self.debit)
                    with self.assertRaises(asyncio.TimeoutError):
                        await (await tx.join("bank_b", b)).execute(self.credit, timeout=0.05)
            job.rollback()
            await self.transfer(a, b)
        self.assertEqual(self.changes(), (-30, 30))

    async def test_publish_that_is_not_awaited_aborts(self) -> None:
        warnings.simplefilter("ignore", RuntimeWarning)
        async with self.pair("asyncpg") as (a, _):
            with self.assertRaisesRegex(gavel.Aborted, "not awaited"):
                async with self.client.transaction(*NAMES) as tx:
                    await (await tx.join("bank_a", a)).execute(self.debit)
                    tx.publish("bank_a", "orders", b"")  # type: ignore[unused-coroutine]
        self.assertEqual(self.changes(), (0, 0))

    async def test_blocking_block_refuses_connections_for_asyncio(self) -> None:
        for library in LIBRARIES:
            async with self.pair(library) as (a, _):
                with self.assertRaisesRegex(TypeError, "async with"), self.client.transaction(*NAMES) as tx:
                    tx.join("bank_a", a)

    async def test_pool_that_takes_its_connection_back_too_early(self) -> None:
        asyncio.get_running_loop().set_exception_handler(lambda *_: None)
        with self.assertRaises(gavel.Aborted):
            async with self.client.transaction(*NAMES) as tx, self.pools[0].acquire() as a:
                await (await tx.join("bank_a", a)).execute(self.debit)
        self.assertEqual(self.changes(), (0, 0))
        async with self.pair("asyncpg") as (a, b):
            await self.transfer(a, b)

    async def test_prepared_statement_is_guarded_and_the_pool_is_free(self) -> None:
        async def late() -> None:
            await ended.wait()
            with self.assertRaises(gavel.Refused):
                await statement.fetch()
            refused.set()
            await self.pools[0].execute(self.debit)

        ended, refused = asyncio.Event(), asyncio.Event()
        async with self.pools[0].acquire() as a:
            statement = await a.prepare(self.debit)
            async with self.client.transaction(*NAMES) as tx:
                await tx.join("bank_a", a)
                task = asyncio.create_task(late())
            ended.set()
            await asyncio.wait([task, asyncio.create_task(refused.wait())], return_when=asyncio.FIRST_COMPLETED)
        await task
        self.assertEqual(self.changes(), (-30, 0))
