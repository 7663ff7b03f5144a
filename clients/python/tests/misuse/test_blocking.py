"""Habits and mistakes of programs with blocking libraries."""

from __future__ import annotations

import contextvars
import itertools
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

import psycopg
import psycopg2
import psycopg2.extras
import psycopg_pool
import sqlalchemy
from banks import NAMES, A, B, Banks, url
from psycopg.rows import dict_row
from sqlalchemy import create_engine, event, text
from sqlalchemy.orm import Session, registry, scoped_session, sessionmaker

import gavel.testing
from gavel._core.commit import Committer


class SoftTimeLimit(Exception):
    pass


class Connected(Banks):
    def pair(self, connect: Any, **options: Any) -> tuple[Any, Any]:
        a, b = connect(A, **options), connect(B, **options)
        self.addCleanup(a.close)
        self.addCleanup(b.close)
        return a, b

    def transfer(self, a: Any, b: Any) -> None:
        with self.client.transaction(*NAMES) as tx:
            tx.join("bank_a", a).cursor().execute(self.debit)
            tx.join("bank_b", b).cursor().execute(self.credit)


class TestPsycopg(Connected):
    def test_work_before_the_join_belongs_to_the_transaction(self) -> None:
        for connect in psycopg.connect, psycopg2.connect:
            a, b = self.pair(connect)
            a.cursor().execute(self.debit)
            with self.assertRaises(KeyError), self.client.transaction(*NAMES) as tx:
                tx.join("bank_a", a)
                raise KeyError
            a.commit()
            a.cursor().execute(self.debit)
            with self.client.transaction(*NAMES) as tx:
                tx.join("bank_a", a)
                tx.join("bank_b", b).cursor().execute(self.credit)
        self.assertEqual(self.changes(), (-60, 60))

    def test_retries_refuse_work_before_the_join(self) -> None:
        a, _ = self.pair(psycopg.connect)
        a.execute(self.debit)
        with self.assertRaisesRegex(ValueError, "would lose"):
            self.client.run(lambda tx: tx.join("bank_a", a), *NAMES)
        a.execute("SELECT 1")
        self.client.run(lambda tx: tx.join("bank_a", a).execute(self.debit), *NAMES)
        self.assertEqual(self.changes(), (-30, 0))

    def test_committed_work_is_not_repeated(self) -> None:
        def work(tx: gavel.Transaction) -> None:
            tx.join("bank_a", a).execute(self.debit)
            tx.commit()
            b.execute("SELECT refuse('40001')")

        a, b = self.pair(psycopg.connect, autocommit=True)
        with self.assertRaises(gavel.Committed):
            self.client.run(work, *NAMES)
        self.assertEqual(self.changes(), (-30, 0))

    def test_interrupt_after_the_last_prepare_rolls_back(self) -> None:
        async def interrupted(*args: Any) -> None:
            await prepare(*args)
            raise KeyboardInterrupt

        prepare = Committer._prepare
        with mock.patch.object(Committer, "_prepare", interrupted), self.assertRaises(KeyboardInterrupt):
            self.transfer(*self.pair(psycopg.connect))
        self.assertEqual(self.changes(), (0, 0))

    def test_interrupted_commit_is_in_doubt(self) -> None:
        def interrupted(*args: Any) -> None:
            commit(*args)
            raise TimeoutError("as from the handler of a signal")

        a, _ = self.pair(psycopg.connect)
        with gavel.connect() as client:
            commit = client._service.commit
            with mock.patch.object(client._service, "commit", interrupted), self.assertRaises(gavel.InDoubt):
                client.run(lambda tx: tx.join("bank_a", a).execute(self.debit), *NAMES)
        self.assertEqual(self.changes(), (-30, 0))

    def test_error_of_a_signal_handler_in_any_function_ends_the_block(self) -> None:
        def trace(frame: Any, *_: object) -> None:
            if str(frame.f_globals.get("__package__")).startswith("gavel") and frame.f_code not in seen:
                seen.add(frame.f_code)
                if len(seen) == position:
                    raise SoftTimeLimit

        def debit(a: Any) -> type | None:
            try:
                sys.settrace(trace)
                with client.transaction("bank_a", timeout=600) as tx:
                    tx.join("bank_a", a).execute(self.debit.replace("-30", "-1"))
            except Exception as error:
                return type(error)
            finally:
                sys.settrace(None)
                a.close()
            return None

        client, before = gavel.connect(), 0
        for position in itertools.count(1):
            seen: set[object] = set()
            error = contextvars.Context().run(debit, psycopg.connect(A))
            after, _ = self.changes()
            if error is not gavel.InDoubt:
                self.assertEqual(before - after, int(error in (None, gavel.Committed)), (position, error))
            before = after
            if len(seen) < position:
                break
        self.assertGreater(position, 50)

    def test_plain_commit_refuses_a_replaced_transaction(self) -> None:
        a, _ = self.pair(psycopg.connect)
        with self.assertRaises(gavel.Heuristic), gavel.connect().transaction("bank_a") as tx:
            tx.join("bank_a", a).execute(f"ROLLBACK AND CHAIN; {self.debit}")
        self.assertEqual(self.changes(), (0, 0))

    def test_cached_plans_survive_their_deallocation(self) -> None:
        def warm_up_and_count_plans() -> list[int]:
            for _ in range(12):
                with self.client.transaction(*NAMES) as tx:
                    for name, connection in zip(NAMES, (a, b)):
                        tx.join(name, connection).execute(self.credit.replace("+ 30", "+ 0"), prepare=False)
            count = "SELECT count(*) FROM pg_prepared_statements WHERE from_sql AND generic_plans + custom_plans > 0"
            return [connection.execute(count).fetchone()[0] for connection in (a, b)]

        a, b = self.pair(psycopg.connect, autocommit=True)
        b.prepare_threshold = None
        self.assertEqual(warm_up_and_count_plans(), [3, 0])
        with self.client.transaction(*NAMES) as tx:
            tx.join("bank_a", a).execute(self.debit)
            with a.transaction(force_rollback=True):  # The library sends DEALLOCATE ALL after it.
                a.execute(self.debit)
        self.assertEqual(warm_up_and_count_plans(), [3, 0])
        a.pgconn.exec_(b"DISCARD ALL")  # The library does not see it.
        self.transfer(a, b)
        self.assertEqual(self.changes(), (-60, 30))

    def test_no_plan_is_cached_behind_a_pooler(self) -> None:
        count = "SELECT count(*) FROM pg_prepared_statements WHERE from_sql"
        with psycopg.connect(os.environ["POOLED_A"]) as a:
            for _ in range(8):
                with self.client.transaction(*NAMES) as tx:
                    self.assertEqual(tx.join("bank_a", a).execute(count, prepare=False).fetchone(), (0,))

    def test_settings_of_the_connection_hold(self) -> None:
        a, b = self.pair(psycopg.connect, row_factory=dict_row, prepare_threshold=0, options="-c statement_timeout=9s")
        a.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
        with self.client.transaction(*NAMES) as tx:
            look = "SELECT current_setting('transaction_isolation') AS a, current_setting('statement_timeout') AS b"
            self.assertEqual(tx.join("bank_a", a).execute(look).fetchone(), {"a": "repeatable read", "b": "9s"})
        self.transfer(a, b)
        self.assertEqual(self.changes(), (-30, 30))

    def test_first_statement_that_bypasses_the_guard_is_in_the_branch(self) -> None:
        a, b = self.pair(psycopg.connect)[0], self.pair(psycopg2.connect)[1]
        b.autocommit = True
        with self.assertRaises(KeyError), self.client.transaction(*NAMES) as tx:
            tx.join("bank_a", a).pgconn.exec_(self.debit.encode())
            psycopg2.extensions.cursor(tx.join("bank_b", b)).execute(self.credit)
            raise KeyError
        self.assertEqual(self.changes(), (0, 0))

    def test_forwarding_wrapper_joins(self) -> None:
        class Wrapper:
            def __init__(self, dsn: str) -> None:
                self.inner = psycopg.connect(dsn)

            def __getattr__(self, name: str) -> Any:
                return getattr(self.inner, name)

        self.transfer(*self.pair(Wrapper))
        self.assertEqual(self.changes(), (-30, 30))

    def test_separate_transaction_cannot_take_the_connection(self) -> None:
        a, b = self.pair(psycopg.connect)
        with self.client.transaction(*NAMES) as outer:
            outer.join("bank_a", a).execute(self.debit)
            with self.assertRaisesRegex(ValueError, "has joined"), self.client.transaction(separate=True) as inner:
                inner.join("bank_a", a)
            with self.assertRaisesRegex(ValueError, "has joined"):
                outer.join("bank_a", b)
            outer.join("bank_b", b).execute(self.credit)
        self.assertEqual(self.changes(), (-30, 30))

    def test_connection_is_free_after_an_early_commit(self) -> None:
        a, _ = self.pair(psycopg.connect, autocommit=True)
        with self.client.transaction(*NAMES) as tx:
            tx.join("bank_a", a).execute(self.debit)
            tx.commit()
            a.execute(self.debit)
        self.assertEqual(self.changes(), (-60, 0))

    def test_join_leaves_an_outer_block_to_its_owner(self) -> None:
        a, b = self.pair(psycopg.connect, autocommit=True)
        with b.transaction():
            b.execute(self.credit)
            self.assertRaisesRegex(ValueError, "outer block", self.transfer, a, b)
        self.assertEqual(self.changes(), (0, 30))

    def test_pool_that_takes_its_connection_back_too_early(self) -> None:
        with psycopg_pool.ConnectionPool(A, min_size=1, max_size=1) as pool:
            with self.assertRaisesRegex(gavel.Aborted, "commit"), self.client.transaction(*NAMES) as tx:
                with pool.connection() as a:
                    tx.join("bank_a", a).execute(self.debit)
            with pool.connection() as a:
                a.execute("SELECT 1")
        self.assertEqual(self.changes(), (0, 0))

    def test_bulk_calls_and_threads_are_part_of_the_transaction(self) -> None:
        a, b = self.pair(psycopg.connect)
        with self.client.transaction(*NAMES) as tx, ThreadPoolExecutor() as threads:
            with tx.join("bank_a", a).cursor().copy("COPY ledger FROM STDIN") as copy:
                copy.write_row([self.account])
            a.cursor().executemany(self.debit, [(), ()])
            threads.submit(tx.join("bank_b", b).execute, self.credit).result()
            with b.pipeline():
                b.execute(self.credit)
            self.assertEqual(len(list(b.cursor().stream("SELECT generate_series(1, 3)"))), 3)
        self.assertEqual(self.changes(), (-60, 60))

    def test_unfinished_stream_aborts(self) -> None:
        a, _ = self.pair(psycopg.connect)
        with self.assertRaisesRegex(gavel.Aborted, "still running"), self.client.transaction(*NAMES) as tx:
            tx.join("bank_a", a).execute(self.debit)
            rows = a.cursor().stream("SELECT generate_series(1, 3)")
            next(rows)
        rows.close()
        self.assertEqual(self.changes(), (0, 0))

    def test_timeout_within_inner_blocks_leaves_the_connection_usable(self) -> None:
        (a, b), job = self.pair(psycopg.connect), self.block_credit()
        with self.assertRaises(gavel.Aborted) as caught, self.client.transaction(*NAMES, timeout=1) as tx:
            with tx.join("bank_b", b).transaction():
                b.cursor().executemany(self.credit, [(), ()])
        self.assertEqual(caught.exception.reason, "TRANSACTION_EXPIRED")
        job.rollback()
        self.transfer(a, b)
        b.commit()
        self.assertEqual(self.changes(), (-30, 30))

    def test_chained_rollback_is_not_hidden(self) -> None:
        a, _ = self.pair(psycopg.connect)
        with self.assertRaises(gavel.Heuristic), self.client.transaction(*NAMES) as tx:
            tx.join("bank_a", a).execute(f"ROLLBACK; {self.debit}; COMMIT; BEGIN")
            raise KeyError

    def test_statement_lists_can_be_prepared(self) -> None:
        a, b = self.pair(psycopg.connect)
        with self.client.transaction(*NAMES) as tx:
            for statement in [*tx.begin_statements("bank_a"), self.debit, *tx.prepare_statements("bank_a")]:
                a.execute(statement, (), prepare=True)
            for statement in [*tx.begin_statements("bank_b"), self.credit, *tx.prepare_statements("bank_b")]:
                b.execute(statement)
        self.assertEqual(self.changes(), (-30, 30))

    def test_child_of_a_fork_has_its_own_watchdog(self) -> None:
        a, _ = self.pair(psycopg.connect)
        with self.client.transaction(*NAMES) as parent:
            parent.join("bank_a", a)
            child = os.fork()
            if not child:
                try:
                    with gavel.detached(), self.client.transaction(*NAMES, timeout=1) as tx:
                        b = tx.join("bank_b", psycopg.connect(B))
                        b.execute("SET LOCAL statement_timeout = 0")
                        b.execute("SELECT pg_sleep(60)")
                        os._exit(1)
                finally:
                    os._exit(0)
            self.assertEqual(os.waitpid(child, 0)[1], 0)


class TestPlainPsycopg2(Connected):
    def test_unguarded_cursor_cannot_write_after_a_stray_commit(self) -> None:
        a, b = self.pair(psycopg2.connect)
        early = a.cursor()
        with self.assertRaises(psycopg2.errors.ReadOnlySqlTransaction), self.client.transaction(*NAMES) as tx:
            tx.join("bank_a", a)
            early.execute(self.debit)
            with self.assertRaises(psycopg2.Error):
                a.commit()
            early.execute(self.debit)
        self.assertIsNone(a.readonly)
        self.transfer(a, b)
        self.assertEqual(self.changes(), (-30, 30))

    def test_timeout_cancels_an_unguarded_cursor(self) -> None:
        (_, b), _ = self.pair(psycopg2.connect), self.block_credit()
        with self.assertRaises(gavel.Aborted), self.client.transaction(*NAMES, timeout=1) as tx:
            cursor = tx.join("bank_b", b).cursor(cursor_factory=psycopg2.extras.DictCursor)
            cursor.execute("SET LOCAL statement_timeout = 0")
            cursor.execute(self.credit)

    def test_late_commit_makes_the_next_transaction_roll_back(self) -> None:
        a, b = self.pair(psycopg2.connect)
        with self.client.transaction(*NAMES) as tx:
            tx.join("bank_b", b)
            late = contextvars.copy_context()
        with self.assertRaises(gavel.Aborted), self.client.transaction(*NAMES) as tx:
            tx.join("bank_a", a).cursor().execute(self.debit)
            tx.join("bank_b", b).cursor().execute(self.credit)
            with self.assertRaises(psycopg2.Error):
                late.run(b.commit)
        self.assertEqual(self.changes(), (0, 0))

    def test_autocommit_and_the_class_of_rows_stay(self) -> None:
        a, b = self.pair(psycopg2.connect, connection_factory=psycopg2.extras.RealDictConnection)
        a.autocommit = True
        with b:
            self.transfer(a, b)
        with a.cursor() as cursor:
            cursor.execute(f"{self.debit} RETURNING bal")
            self.assertEqual(cursor.fetchone(), {"bal": 940})
        self.assertEqual(self.changes(), (-60, 30))


class TestSqlAlchemy(Banks):
    def engine(self, dsn: str, driver: str = "psycopg") -> sqlalchemy.Engine:
        engine = create_engine(url(dsn, driver), pool_size=1, max_overflow=0, pool_timeout=0.1, pool_pre_ping=True)
        self.addCleanup(engine.dispose)
        return engine

    def test_exhausted_pool_fails_the_transaction_even_if_that_is_ignored(self) -> None:
        a, b = self.engine(A), self.engine(B)
        with b.connect(), self.assertRaises(gavel.Aborted), self.client.transaction(*NAMES) as tx:
            tx.join("bank_a", Session(a)).execute(text(self.debit))
            with self.assertRaises(sqlalchemy.exc.TimeoutError):
                tx.join("bank_b", Session(b))
        a.connect().close()
        self.assertEqual(self.changes(), (0, 0))

    def test_begin_block_cannot_end_the_transaction(self) -> None:
        for driver in "psycopg", "psycopg2":
            a, b = sessionmaker(self.engine(A, driver)), self.engine(B, driver)
            with self.assertRaisesRegex(ValueError, "outer block"), self.client.transaction(*NAMES) as tx:
                with a.begin() as session:
                    tx.join("bank_a", session).execute(text(self.debit))
            with self.assertRaisesRegex(gavel.Aborted, "closed"), self.client.transaction(*NAMES) as tx:
                with b.connect() as early:
                    tx.join("bank_b", early).execute(text(self.credit))
        self.assertEqual(self.changes(), (0, 0))

    def test_join_leaves_an_outer_block_to_its_owner(self) -> None:
        def expect_refusal(target: object) -> None:
            self.assertRaisesRegex(ValueError, "outer block", self.client.run, lambda tx: tx.join("bank_a", target))

        engine = self.engine(A)
        blocks: Any = sessionmaker(engine).begin, engine.begin
        for begin, mode in itertools.product(blocks, ("conditional_savepoint", "create_savepoint")):
            with begin() as owner:
                owner.execute(text(self.debit))
                expect_refusal(owner)
                if not isinstance(owner, Session):
                    expect_refusal(Session(owner, join_transaction_mode=mode))
        with engine.connect() as connection:
            driver: Any = connection.connection.driver_connection
            with driver.transaction():
                driver.execute(self.debit)
                expect_refusal(connection)
        self.assertEqual(self.changes(), (-150, 0))

    def test_test_mode_leaves_earlier_work_to_its_block(self) -> None:
        with gavel.testing.local_commits(self.client), sessionmaker(self.engine(A)).begin() as session:
            session.execute(text(self.debit))
            with self.assertRaisesRegex(ValueError, "outer block"), self.client.transaction() as tx:
                tx.join("bank_a", session)
        self.assertEqual(self.changes(), (-30, 0))

    def test_rollback_after_earlier_work_keeps_the_error(self) -> None:
        session = scoped_session(sessionmaker(self.engine(A, "psycopg2")))
        session.execute(text(self.debit))
        with self.assertRaises(KeyError), self.client.transaction(*NAMES) as tx:
            tx.join("bank_a", session).rollback()
            raise KeyError
        session.commit()
        self.assertEqual(self.changes(), (0, 0))

    def test_earlier_work_at_a_bind_that_has_not_joined_aborts(self) -> None:
        with Session(self.engine(A)) as session:
            session.execute(text(self.credit), bind_arguments={"bind": self.engine(B)})
            with self.assertRaisesRegex(gavel.Aborted, "bind=engine"), self.client.transaction(*NAMES) as tx:
                tx.join("bank_a", session).execute(text(self.debit))
            session.commit()
        self.assertEqual(self.changes(), (0, 0))

    def test_later_task_may_take_the_same_connection_from_the_pool(self) -> None:
        def later() -> None:
            with engine.begin() as connection:
                connection.execute(text(self.debit))

        engine = self.engine(A)
        with Session(engine) as session, self.client.transaction(*NAMES) as tx:
            tx.join("bank_a", session)
            context = contextvars.copy_context()
        context.run(later)
        self.assertEqual(self.changes(), (-30, 0))

    def test_retries_refuse_objects_that_were_added_before_the_join(self) -> None:
        table = sqlalchemy.Table("ledger", sqlalchemy.MetaData(), sqlalchemy.Column("transfer", primary_key=True))
        entry = type("Entry", (), {})
        registry().map_imperatively(entry, table)
        with Session(self.engine(A)) as session, self.assertRaisesRegex(ValueError, "would lose"):
            session.add(entry())
            self.client.run(lambda tx: tx.join("bank_a", session), *NAMES)

    def test_hooks_run_once(self) -> None:
        calls: list[str] = []
        engine = self.engine(A)
        event.listen(engine, "commit", lambda _: calls.append("commit"))
        with Session(engine) as session:
            for name in "before_commit", "after_commit", "after_rollback":
                event.listen(session, name, lambda _, name=name: calls.append(name))
            with self.client.transaction(*NAMES) as tx:
                tx.join("bank_a", session)
        self.assertEqual(calls, ["before_commit", "commit", "after_commit"])
