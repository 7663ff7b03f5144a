"""Transfers in both directions fill two small pools. TestPoolCycles runs this file with real servers."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
import threading
import unittest
import uuid
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

import asyncpg
import psycopg_pool
from django.db import connections
from driver.djangos import ALIASES, describe
from sqlalchemy import create_engine, text
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import sessionmaker

import gavel
import gavel.django
from gavel._core.pool_gate import PoolGate, PoolLimit, PoolUser

BOTH = ("bank_a", "bank_b")
DSNS = os.environ["BANK_A"], os.environ["BANK_B"]
TIMEOUT = 60


def new_insert() -> str:
    return f"INSERT INTO ledger VALUES ('{uuid.uuid4()}')"


def register(sources: Sequence[Any]) -> gavel.Client:
    client = gavel.connect()
    for name, source in zip(BOTH, sources):
        client.register(name, source)
    return client


def run_threads(transfer: Callable[[int, Callable[[], None]], None], callers: int, holders: int) -> list[Any]:
    """Returns each caller's error. A transfer gets its number, and a function that waits for `holders` calls."""
    arrivals, full = itertools.count(1), threading.Event()

    def meet() -> None:
        if next(arrivals) == holders:
            full.set()
        assert full.wait(TIMEOUT), "a free connection was not lent"

    with ThreadPoolExecutor(callers) as threads:
        return [future.exception() for future in [threads.submit(transfer, n, meet) for n in range(callers)]]


class Cycles(unittest.TestCase):
    def expect_victim(self, results: list[Any], pattern: str = "pools of bank_a, bank_b") -> None:
        errors = [error for error in results if error]
        self.assertEqual([gavel.retryable(error) for error in errors], [True], errors)
        self.assertEqual(errors[0].sqlstate, "40P01")
        self.assertRegex(str(errors[0]), pattern)


class TestThreads(Cycles):
    def open_pools(self, size: int) -> gavel.Client:
        pools = [psycopg_pool.ConnectionPool(dsn, min_size=size, open=True) for dsn in DSNS]
        for pool in pools:
            self.addCleanup(pool.close)
        return register(pools)

    def check(self, client: gavel.Client, wrap: Callable[[str], Any]) -> None:
        def burst(names: list[Sequence[str]], holders: int) -> list[Any]:
            def transfer(n: int, meet: Callable[[], None]) -> None:
                with client.transaction(*names[n], timeout=TIMEOUT) as tx:
                    tx.join(BOTH[n % 2]).execute(insert := wrap(new_insert()))
                    meet()
                    tx.join(BOTH[1 - n % 2]).execute(insert)

            return run_threads(transfer, len(names), holders)

        self.expect_victim(burst([()] * 4, 4))
        self.assertEqual(burst([BOTH] * 10, 2), [None] * 10)
        unnamed, *named = burst([(), BOTH, BOTH, BOTH], 4)
        self.expect_victim([unnamed])
        self.assertEqual(named, [None] * 3)

    def test_psycopg(self) -> None:
        self.check(self.open_pools(2), str)

    def test_sqlalchemy(self) -> None:
        urls = [dsn.replace("postgres:", "postgresql+psycopg:") for dsn in DSNS]
        engines = [create_engine(url, pool_size=1, max_overflow=1) for url in urls]
        self.check(register(engines), text)
        self.check(register([sessionmaker(engine) for engine in engines]), text)

    def test_inner_transaction_does_not_wait_for_the_outer(self) -> None:
        client = self.open_pools(1)
        with client.transaction(*BOTH, timeout=TIMEOUT) as outer:
            outer.join("bank_a")
            for block in contextlib.nullcontext(), gavel.detached():
                # A delay would outlast the outer transaction.
                with block, client.transaction(*BOTH, separate=True, timeout=3 * TIMEOUT) as inner:
                    inner.join("bank_b")
            with ThreadPoolExecutor() as threads:
                threads.submit(
                    client.run, lambda tx: tx.join("bank_b"), *BOTH, separate=True, timeout=3 * TIMEOUT
                ).result()

    def test_separate_transactions_report_their_cycle(self) -> None:
        client = self.open_pools(2)

        def audit(n: int, meet: Callable[[], None], resources: Sequence[str] = ("bank_a", "bank_a")) -> None:
            with client.transaction(timeout=TIMEOUT) as outer:
                outer.join(resources[n % 2])
                meet()
                with client.transaction(separate=True, timeout=TIMEOUT) as inner:
                    inner.join(resources[1 - n % 2])

        self.expect_victim(run_threads(audit, 2, 2), "pools of bank_a: .* separate")
        self.expect_victim(run_threads(lambda n, meet: audit(n, meet, BOTH), 4, 4))

    def test_unused_names_cause_no_timeout(self) -> None:
        client = self.open_pools(1)
        with client.transaction(*BOTH, timeout=TIMEOUT) as tx, ThreadPoolExecutor() as threads:
            tx.join("bank_a")
            # Half of this timeout would outlast the outer transaction.
            threads.submit(client.run, lambda other: other.join("bank_b"), *BOTH, timeout=3 * TIMEOUT).result()

    def test_django(self) -> None:
        aliases = list(ALIASES.values())
        for alias, name, dsn in zip(aliases, BOTH, DSNS):
            connections.settings[alias].update(describe(dsn), GAVEL_RESOURCE=name, OPTIONS={"pool": {"min_size": 2}})
            self.addCleanup(connections[alias].close_pool)
        gavel.django.register(gavel.connect(), *aliases)

        def name_both(n: int, meet: Callable[[], None]) -> None:
            # Two threads meet with their first connection of the default database.
            default = connections["default"]
            connect = default.connect

            def connect_and_meet() -> None:
                connect()
                meet()

            with contextlib.ExitStack() as stack, mock.patch.object(default, "connect", connect_and_meet):
                stack.callback(connections.close_all)
                with gavel.django.atomic(aliases[n % 2], aliases[1 - n % 2]):
                    pass

        def name_one(n: int, meet: Callable[[], None]) -> None:
            try:
                with gavel.django.atomic(aliases[n % 2], timeout=TIMEOUT):
                    meet()
                    with gavel.django.atomic(aliases[1 - n % 2]):
                        connections[aliases[1 - n % 2]].cursor().execute("SELECT 1")
            finally:
                connections.close_all()

        self.assertEqual(run_threads(name_both, 10, 2), [None] * 10)
        self.expect_victim(run_threads(name_one, 4, 4))


class TestTasks(Cycles, unittest.IsolatedAsyncioTestCase):
    async def check(self, client: gavel.Client, wrap: Callable[[str], Any]) -> None:
        async def burst(names: Sequence[str], callers: int, holders: int) -> list[Any]:
            arrivals, full = itertools.count(1), asyncio.Event()

            async def transfer(n: int) -> None:
                async with client.transaction(*names, timeout=TIMEOUT) as tx:
                    await (await tx.join(BOTH[n % 2])).execute(insert := wrap(new_insert()))
                    if next(arrivals) == holders:
                        full.set()
                    await asyncio.wait_for(full.wait(), TIMEOUT)
                    await (await tx.join(BOTH[1 - n % 2])).execute(insert)

            return await asyncio.gather(*map(transfer, range(callers)), return_exceptions=True)

        self.expect_victim(await burst((), 4, 4))
        self.assertEqual(await burst(BOTH, 10, 2), [None] * 10)

    async def test_asyncpg(self) -> None:
        first, second = (asyncpg.create_pool(dsn, min_size=0, max_size=2) for dsn in DSNS)
        async with first, second:
            await self.check(register([first, second]), str)

    async def test_separate_transaction_blocks_only_its_own_task(self) -> None:
        async def audit() -> None:
            async with client.transaction(separate=True, timeout=TIMEOUT) as inner:
                has_begun.set()
                await inner.join("bank_a")

        async with asyncpg.create_pool(DSNS[0], min_size=0, max_size=1) as pool:
            client, has_begun = register([pool]), asyncio.Event()
            async with client.transaction(timeout=TIMEOUT) as outer:
                await outer.join("bank_a")
                background = asyncio.create_task(audit())
                await has_begun.wait()
                with self.assertRaisesRegex(gavel.Aborted, "deadlock"):
                    await audit()
            await background

    async def test_psycopg(self) -> None:
        first, second = (psycopg_pool.AsyncConnectionPool(dsn, min_size=2, open=False) for dsn in DSNS)
        async with first, second:
            await self.check(register([first, second]), str)

    async def test_sqlalchemy(self) -> None:
        urls = [dsn.replace("postgres:", "postgresql+asyncpg:") for dsn in DSNS]
        engines = [create_async_engine(url, pool_size=2, max_overflow=0) for url in urls]
        for engine in engines:
            self.addAsyncCleanup(engine.dispose)
        await self.check(register(engines), text)
        await self.check(register([async_sessionmaker(engine) for engine in engines]), text)


class TestGate(unittest.TestCase):
    def test_starts_at_both_pools_need_reservations(self) -> None:
        gate, pools = PoolGate(), [(name, PoolLimit(object(), 2)) for name in BOTH]
        named = [PoolUser(gate) for _ in range(3)]
        for user in named:
            user.names = BOTH
        first, second, third = (gate.add(user, *pools[n // 2]) for n, user in enumerate(named))
        self.assertEqual((first, second, third and third.done()), (None, None, False))
        named[0].leave()
        self.assertTrue(third and third.done())
