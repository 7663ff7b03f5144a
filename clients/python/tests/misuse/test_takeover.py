"""Joins within a block of the library, by a client without registered pools."""

from __future__ import annotations

import asyncio
import contextlib
import sys
import unittest
from collections.abc import Iterator
from typing import Any

import psycopg
from banks import NAMES, A, B, Banks, url
from sqlalchemy import BigInteger, Column, Text, create_engine, text
from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker, create_async_engine
from sqlalchemy.orm import Session, declarative_base, sessionmaker

import gavel.testing
from gavel._errors import warn_once

Account: Any = type(
    "Account",
    (declarative_base(),),
    {"__tablename__": "acct", "id": Column(Text, primary_key=True), "bal": Column(BigInteger)},
)
REPORT = r"transaction \S+ is committed at bank_a, bank_b, with the block's earlier work at bank_a"


class Takeovers(Banks):
    def expect_error(self) -> Any:
        return self.assertRaisesRegex(gavel.Committed, REPORT)

    @contextlib.contextmanager
    def expect_note(self) -> Iterator[None]:
        with self.assertLogs("gavel", "ERROR") as logs, self.assertRaises(KeyError) as caught:
            yield
        self.assertRegex(logs.output[0], REPORT)
        if sys.version_info >= (3, 11):
            self.assertRegex(caught.exception.__notes__[0], REPORT)

    def finish(self, a: Any, *statements: Any) -> None:
        with psycopg.connect(B) as b, gavel.transaction(*NAMES) as tx:
            tx.join("bank_a", a)
            for statement in statements:
                a.execute(statement)
            tx.join("bank_b", b).execute(self.credit)


class TestPsycopg(Takeovers):
    def setUp(self) -> None:
        super().setUp()
        self.a = psycopg.connect(A)
        self.addCleanup(self.a.close)

    def transfer(self) -> None:
        self.a.execute(self.debit)
        self.finish(self.a)

    def test_earlier_work_commits_with_one_warning(self) -> None:
        warn_once.cache_clear()
        with self.assertLogs("gavel") as logs, self.a.transaction():
            self.transfer()
            self.transfer()
            with self.a.transaction(force_rollback=True):
                self.a.execute(self.debit)
        with self.a.transaction(force_rollback=True):
            self.a.execute(self.debit)
        self.assertEqual((self.changes(), len(logs.output)), ((-60, 60), 1))

    def test_rollback_reports_the_commit(self) -> None:
        with self.expect_error(), self.a.transaction(force_rollback=True):
            self.transfer()
        with self.expect_error(), self.a.transaction():
            self.transfer()
            raise psycopg.Rollback
        with self.expect_note(), self.a.transaction():
            self.transfer()
            raise KeyError
        self.a.execute("SELECT")  # The next block is a savepoint.
        with self.expect_error(), self.a.transaction():
            self.transfer()
        self.assertEqual(self.changes(), (-120, 120))

    def test_block_without_earlier_work_may_roll_back(self) -> None:
        with self.a.transaction(force_rollback=True):
            self.finish(self.a, self.debit)
        self.assertEqual(self.changes(), (-30, 30))

    def test_join_takes_no_snapshot(self) -> None:
        with self.a.transaction():
            self.finish(self.a, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ", self.debit)
        self.assertEqual(self.changes(), (-30, 30))

    def test_failure_undoes_the_earlier_work(self) -> None:
        with self.a.transaction(force_rollback=True), self.assertRaises(psycopg.DataError):
            self.a.execute(self.debit)
            self.finish(self.a, "SELECT 1 / 0")
        self.assertEqual(self.changes(), (0, 0))

    def test_savepoint_that_has_written_is_refused(self) -> None:
        with self.a.transaction(), self.a.transaction():
            self.assertRaisesRegex(ValueError, "outer block", self.transfer)
        self.assertEqual(self.changes(), (-30, 0))


class TestSqlAlchemy(Takeovers):
    driver = "psycopg"

    def setUp(self) -> None:
        super().setUp()
        self.engine = create_engine(url(A, self.driver))
        self.addCleanup(self.engine.dispose)
        self.owners: Any = sessionmaker(self.engine), self.engine.connect

    def transfer(self, a: Any) -> None:
        a.execute(text(self.debit))
        self.finish(a)

    def test_earlier_work_commits(self) -> None:
        for create in self.owners:
            warn_once.cache_clear()
            with create() as a:
                with self.assertLogs("gavel"), a.begin():
                    self.transfer(a)
                a.rollback()
        self.assertEqual(self.changes(), (-60, 60))

    def test_rollback_reports_the_commit(self) -> None:
        for create in self.owners:
            with create() as a:
                with self.expect_error(), a.begin():
                    self.transfer(a)
                    a.rollback()
                with self.expect_error(), a.begin() as block:
                    self.transfer(a)
                    block.rollback()
                with self.expect_note(), a.begin():
                    self.transfer(a)
                    raise KeyError
        self.assertEqual(self.changes(), (-180, 180))

    def test_bare_begin_with_unsent_changes_lasts_until_the_program_ends_it(self) -> None:
        session = Session(self.engine)
        for end in "commit", "close", "rollback":
            session.begin()
            account: Any = session.get(Account, self.account)
            account.bal -= 30
            self.finish(session)
            with gavel.transaction(*NAMES) as tx:
                tx.join("bank_a", session)
                tx.rollback()
            with self.expect_error() if end == "rollback" else contextlib.nullcontext():
                getattr(session, end)()
            session.rollback()
        self.assertEqual(self.changes(), (-90, 90))

    def test_session_joins_on_a_connection_with_a_setting(self) -> None:
        with self.engine.connect() as connection:
            for ends_with_rollback in True, False:
                connection.execute(text("SET search_path = public"))
                with Session(connection) as session:
                    self.finish(session, text(self.debit))
                    self.finish(session, text(self.debit))
                    if ends_with_rollback:
                        session.execute(text(self.debit))
                        session.rollback()
        self.assertEqual(self.changes(), (-120, 120))

    def test_connection_with_a_setting_rolls_back_later_work(self) -> None:
        with self.engine.connect() as connection:
            connection.execute(text("SET search_path = public"))
            with Session(connection) as session:
                self.finish(session, text(self.debit))
            connection.execute(text(self.debit))
            connection.rollback()
        self.assertEqual(self.changes(), (-30, 30))

    def test_rollback_of_a_fixture_reports_the_commit(self) -> None:
        with self.engine.connect() as connection:
            block = connection.begin()
            self.finish(Session(connection), text(self.debit))
            with self.expect_error():
                block.rollback()
            with self.expect_note(), connection.begin():
                self.transfer(Session(connection))
                raise KeyError
        self.assertEqual(self.changes(), (-60, 60))

    def test_session_in_a_savepoint_is_refused(self) -> None:
        with self.engine.connect() as connection:
            connection.begin()
            session = Session(connection, join_transaction_mode="create_savepoint")
            self.assertRaisesRegex(ValueError, "outer block", self.finish, session)
            connection.begin_nested()
            self.assertRaisesRegex(ValueError, "outer block", self.finish, Session(connection))

    def test_test_mode_leaves_earlier_work_to_its_block(self) -> None:
        client = gavel.Client()
        for is_sent in True, False:
            with gavel.testing.local_commits(client), sessionmaker(self.engine).begin() as session:
                account: Any = session.get(Account, self.account)
                account.bal -= 30
                if is_sent:
                    session.flush()
                with self.assertRaisesRegex(ValueError, "outer block"), client.transaction() as tx:
                    tx.join("bank_a", session)
        self.assertEqual(self.changes(), (-60, 0))


class TestSqlAlchemyOnPsycopg2(TestSqlAlchemy):
    driver = "psycopg2"


class TestAsyncio(Takeovers, unittest.IsolatedAsyncioTestCase):
    async def transfer(self, a: Any, debit: Any) -> None:
        await a.execute(debit)
        async with await psycopg.AsyncConnection.connect(B) as b, gavel.transaction(*NAMES) as tx:
            await tx.join("bank_a", a)
            await (await tx.join("bank_b", b)).execute(self.credit)

    async def test_rollback_of_psycopg_reports_the_commit(self) -> None:
        async with await psycopg.AsyncConnection.connect(A) as a:
            with self.expect_error():
                async with a.transaction(force_rollback=True):
                    await self.transfer(a, self.debit)
        self.assertEqual(self.changes(), (-30, 30))

    async def test_rollback_of_sqlalchemy_reports_the_commit(self) -> None:
        engine, debit = create_async_engine(url(A, "asyncpg")), text(self.debit)
        self.addAsyncCleanup(engine.dispose)
        blocks: Any = async_sessionmaker(engine).begin, engine.begin
        for begin in blocks:
            with self.expect_error():
                async with begin() as a:
                    await self.transfer(a, debit)
                    await a.rollback()
            with self.expect_note():
                async with begin() as a:
                    await self.transfer(a, debit)
                    raise KeyError
            with self.expect_note():
                async with begin() as a:
                    try:
                        await self.transfer(a, debit)
                        raise KeyError
                    finally:
                        await a.rollback()
        with self.expect_note():
            async with engine.begin() as connection:
                await self.transfer(AsyncSession(connection), debit)
                raise KeyError
        with self.assertLogs("gavel", "ERROR"), self.assertRaises(KeyError):
            async with engine.begin() as connection:
                try:
                    await self.transfer(connection, debit)
                    raise KeyError
                finally:
                    await asyncio.shield(connection.rollback())
        self.assertEqual(self.changes(), (-240, 240))
