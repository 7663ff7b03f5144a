"""Ways to send LOCK TABLE and SET TRANSACTION that only the libraries of Python have."""

from __future__ import annotations

import contextlib
import io
import unittest
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import asyncpg
import psycopg
import psycopg2
import psycopg2.extras
import sqlalchemy
from banks import NAMES, A, Banks, url
from psycopg import sql

import gavel
import gavel.psycopg2
from gavel._errors import warn_once

LOCK = "LOCK TABLE acct IN SHARE MODE"
REPEATABLE_READ = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ"
complete_psycopg2 = partial(psycopg2.connect, connection_factory=gavel.psycopg2.Connection)


class Opening(Banks):
    def insert(self) -> str:
        """Commits a row, and returns a query that fails unless it sees the row."""
        row = uuid.uuid4().hex
        with psycopg.connect(A) as other:
            other.execute("INSERT INTO acct VALUES (%s, 0)", [row])
        return f"SELECT 1 / count(*) FROM acct WHERE id = '{row}'"


class TestBlocking(Opening):
    def connect(self, connect: Callable[..., Any], **options: Any) -> Any:
        connection = connect(A, **options)
        self.addCleanup(connection.close)
        return connection

    @contextlib.contextmanager
    def joined(self, connection: Any) -> Iterator[str]:
        """Yields a query for a row that is newer than the join."""
        with self.client.transaction(*NAMES, isolation="repeatable read") as tx:
            tx.join("bank_a", connection)
            yield self.insert()

    def test_pipeline(self) -> None:
        for is_open in False, True:
            a = self.connect(psycopg.connect)
            if is_open:
                a.execute("SET LOCAL a.b = 1")
            with self.joined(a) as query, a.pipeline() as pipeline:
                a.execute("SET LOCAL a.c = 2")
                pipeline.sync()
                a.execute(LOCK)
                a.execute(query)
                self.assertEqual(a.execute("SHOW a.c").fetchone(), ("2",))
                a.execute(self.debit)
        self.assertEqual(self.changes(), (-60, 0))

    def test_pipeline_keeps_the_guard(self) -> None:
        a = self.connect(psycopg.connect)
        with self.assertRaises((gavel.Aborted, gavel.Heuristic, psycopg.Error)), self.joined(a), a.pipeline():
            for statement in LOCK, self.debit, "COMMIT":
                a.execute(statement)
        self.assertEqual(self.changes(), (0, 0))

    def test_every_call_of_psycopg(self) -> None:
        a = self.connect(psycopg.connect)
        calls: list[Callable[[], object]] = [
            lambda: a.execute(LOCK, prepare=True),
            lambda: a.execute(LOCK.encode()),
            lambda: a.execute(sql.SQL("LOCK {} IN SHARE MODE").format(sql.Identifier("acct"))),
            lambda: a.cursor().executemany(LOCK, [(), ()]),
            lambda: psycopg.ClientCursor(a).execute(f"SET LOCAL a.b = %s; {LOCK}; SELECT %s", ["';", 1]),
        ]
        for i, call in enumerate(calls):
            with self.subTest(i), self.joined(a) as query:
                call()
                a.execute(query)

    def test_every_call_of_psycopg2(self) -> None:
        a = self.connect(psycopg2.connect)
        calls: list[Callable[[], object]] = [
            lambda: a.cursor().execute(query=f"SET LOCAL a.b = %s; {LOCK}; SELECT %s", vars=["';", 1]),
            lambda: a.cursor().executemany(f"{LOCK}; SELECT %s", iter([(1,), (2,)])),
            lambda: psycopg2.extras.execute_batch(a.cursor(), f"{LOCK}; SELECT %s", [(1,), (2,)]),
            lambda: a.cursor().copy_expert(f"{LOCK}; COPY (SELECT 1) TO STDOUT", io.StringIO()),
        ]
        for i, call in enumerate(calls):
            with self.subTest(i), self.joined(a) as query:
                call()
                a.cursor().execute(query)

    def test_statement_that_cannot_run_twice(self) -> None:
        a = self.connect(psycopg.connect)
        with self.client.transaction(*NAMES) as tx:
            tx.join("bank_a", a).execute(f"{REPEATABLE_READ}, DEFERRABLE")
            self.assertEqual(a.execute("SHOW transaction_deferrable").fetchone(), ("on",))

    def test_work_before_the_join_cannot_commit(self) -> None:
        for connect in psycopg.connect, complete_psycopg2:
            a = self.connect(connect)
            for commit in a.commit, partial(lambda a: a.cursor().execute("COMMIT"), a):
                a.cursor().execute(self.debit)
                with self.assertRaises(gavel.Aborted), self.client.transaction(*NAMES) as tx:
                    tx.join("bank_a", a)
                    commit()
        a = self.connect(psycopg2.connect)
        a.cursor().execute(self.debit)
        with self.assertRaises(gavel.Heuristic), self.client.transaction(*NAMES) as tx:
            tx.join("bank_a", a).commit()
        self.assertEqual(self.changes(), (0, 0))

    def test_server_limits_a_branch_before_its_first_query(self) -> None:
        for before, during in ("0", "min|s"), ("20s", "^20s"), ("1h", "^(?!1h)"):
            a = self.connect(psycopg.connect)
            a.execute(f"SET LOCAL idle_in_transaction_session_timeout = '{before}'")
            with self.client.transaction(*NAMES, timeout=60) as tx:
                shown = tx.join("bank_a", a).execute("SHOW idle_in_transaction_session_timeout").fetchone()
                self.assertRegex(shown[0], during)

    def test_threads_share_the_first_statements(self) -> None:
        a = self.connect(complete_psycopg2)
        a.cursor().execute("SET LOCAL a.b = 1")
        with self.joined(a), ThreadPoolExecutor(4) as threads:
            list(threads.map(lambda text: a.cursor().execute(text), [LOCK, self.debit] * 2))
        self.assertEqual(self.changes(), (-60, 0))

    def test_plain_psycopg2_names_the_complete_connection(self) -> None:
        a = self.connect(psycopg2.connect)
        early = a.cursor()
        with self.assertRaisesRegex(gavel.Aborted, "connection_factory"), self.joined(a):
            early.execute(LOCK)
        with self.assertRaisesRegex(gavel.Aborted, "connection_factory"), self.joined(a) as query:
            a.cursor(cursor_factory=psycopg2.extras.DictCursor).execute(LOCK)
            a.cursor().execute(query)
        for statements in [REPEATABLE_READ], [REPEATABLE_READ, LOCK]:
            early.execute("; ".join(["SET LOCAL a.b = 1", *statements[:-1]]))
            with self.assertRaisesRegex(gavel.Aborted, "connection_factory"), self.client.transaction(*NAMES) as tx:
                tx.join("bank_a", a).cursor().execute(statements[-1])
        early.execute(f"{REPEATABLE_READ}; {LOCK}")
        with self.client.transaction(*NAMES) as tx:
            tx.join("bank_a", a).cursor().execute(self.debit)
        self.assertEqual(self.changes(), (-30, 0))

    def test_lock_keeps_the_work_of_an_unguarded_cursor(self) -> None:
        a = self.connect(psycopg2.connect)
        early = a.cursor()
        with self.joined(a):
            early.execute(self.debit)
            a.cursor().execute(LOCK)
        self.assertEqual(self.changes(), (-30, 0))

    def test_first_query_of_sqlalchemy_takes_the_snapshot(self) -> None:
        engine = sqlalchemy.create_engine(url(A, "psycopg2"))
        self.addCleanup(engine.dispose)
        with engine.connect() as a, self.joined(a) as query:
            a.exec_driver_sql(query)

    def test_first_query_of_plain_psycopg2_takes_the_snapshot(self) -> None:
        a = self.connect(psycopg2.connect)
        with self.joined(a) as query:
            a.cursor().execute("SET LOCAL a.b = %s", ["1"])
            a.cursor().execute(query)
        with self.joined(a) as query:
            psycopg2.extras.execute_batch(a.cursor(), f"{query} AND %s <> ''", [("a",)])

    def test_hidden_setting_is_never_dropped(self) -> None:
        a = self.connect(psycopg2.connect)
        early = a.cursor()
        for statement in LOCK, "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE":
            with self.assertRaisesRegex(gavel.Aborted, "connection_factory"), self.joined(a):
                early.execute("SET LOCAL a.b = 1")
                a.cursor().execute(statement)

    def test_hidden_rollback_to_a_savepoint_is_no_silent_commit(self) -> None:
        a = self.connect(psycopg2.connect)
        for first, error, change in ("SELECT 1", gavel.Aborted, 0), (LOCK, gavel.Heuristic, -30):
            with self.assertRaises(error), self.joined(a):
                a.cursor().execute("SAVEPOINT s")
                a.cursor().execute(first)
                a.cursor(cursor_factory=psycopg2.extras.DictCursor).execute(f"ROLLBACK TO s; {self.debit}")
                a.commit()
            self.assertEqual(self.changes(), (change, 0))

    def test_hidden_first_query_is_warned_of(self) -> None:
        a = self.connect(psycopg2.connect)
        warn_once.cache_clear()
        with self.assertLogs("gavel", "WARNING") as logs, self.joined(a):
            a.cursor(cursor_factory=psycopg2.extras.DictCursor).execute(self.debit)
        self.assertIn("connection_factory", logs.output[0])
        self.assertEqual(self.changes(), (-30, 0))

    def test_every_early_snapshot_is_warned_of(self) -> None:
        a = self.connect(psycopg2.connect)
        for before, first in (REPEATABLE_READ, "SET LOCAL a.b = 1"), ("", "SAVEPOINT s"), ("", LOCK):
            warn_once.cache_clear()
            if before:
                a.cursor().execute(before)
            with self.subTest(first), self.assertLogs("gavel", "WARNING"), self.joined(a):
                a.cursor().execute(first)
                a.cursor().execute("SELECT 1")
        warn_once.cache_clear()
        with self.joined(a) as query:
            a.cursor().execute(query)
        self.assertEqual(warn_once.cache_info().currsize, 0)

    def test_first_query_keeps_what_the_guard_did_not_see(self) -> None:
        a = self.connect(psycopg2.connect)
        early = a.cursor()
        with self.joined(a):
            early.execute("SET LOCAL a.b = 1")
            a.cursor().execute("SELECT current_setting('a.b')::int")
        a = self.connect(complete_psycopg2)
        with self.joined(a):
            large = a.lobject()
            a.cursor().execute("SELECT lo_unlink(%s)", [large.oid])


class TestAsyncpg(Opening, unittest.IsolatedAsyncioTestCase):
    async def test_ignored_error_of_a_preparation_aborts(self) -> None:
        a = await asyncpg.connect(A)
        self.addAsyncCleanup(a.close)
        with self.assertRaises((gavel.Aborted, asyncpg.InFailedSQLTransactionError)):
            async with self.client.transaction(*NAMES, isolation="repeatable read") as tx:
                await tx.join("bank_a", a)
                with contextlib.suppress(asyncpg.PostgresError):
                    await a.execute("UPDATE acct SET missing = $1", 1)
                await a.execute(self.debit)
        self.assertEqual(self.changes(), (0, 0))

    async def test_every_call(self) -> None:
        async def prepared(a: Any) -> None:
            await (await a.prepare(LOCK)).fetch()

        calls: list[Callable[[Any], Any]] = [lambda a: a.fetch(LOCK), lambda a: a.executemany(LOCK, [()]), prepared]
        for cache in 0, 100:
            a = await asyncpg.connect(A, statement_cache_size=cache)
            self.addAsyncCleanup(a.close)
            for i, call in enumerate(calls):
                with self.subTest(cache=cache, call=i):
                    async with self.client.transaction(*NAMES) as tx:
                        await tx.join("bank_a", a)
                        query = self.insert()
                        await a.fetch(REPEATABLE_READ)
                        await call(a)
                        await a.fetch(query)
            await a.execute("BEGIN")
            async with self.client.transaction(*NAMES) as tx:
                await tx.join("bank_a", a)
                self.assertEqual(await a.fetchval("SELECT $1::int", 7), 7)
