"""A session's transaction at one database, its adoption, and its suspension. Each test runs with each driver."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import gc
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

import psycopg
import psycopg2
from banks import A, url
from shop import MODELS, Invoice, Order, Shop, clear_tables, run_in_greenlet
from sqlalchemy import create_engine, event, exc, insert, inspect, text, util
from wire import Wire, trace_psycopg

import gavel
import gavel.psycopg2
import gavel.sqlalchemy
from gavel._branch.watchdog import watchdog

IDLE_LIMIT = "idle_in_transaction_session_timeout"


def with_each_driver(test: Callable[[Any], None]) -> Callable[[Any], None]:
    def run(self: Any) -> None:
        with Wire(A) as self.wire:
            clear_tables()
            arguments = {"connection_factory": gavel.psycopg2.Connection} if self.driver == "psycopg2" else {}
            self.connect(self.driver, first=self.wire.dsn, connect_args=arguments)
            try:
                test(self)
            finally:
                for engine in self.binds.values():
                    engine.dispose()

    @functools.wraps(test)
    def run_all(self: Any) -> None:
        for driver in "psycopg", "psycopg2", "asyncpg", "psycopg_async":
            self.driver = driver
            with self.subTest(driver):
                run_in_greenlet(lambda: run(self)) if "async" in driver else run(self)

    return run_all


def send(session: Any, sql: str, model: Any = Order) -> Any:
    return session.execute(text(sql), bind_arguments={"mapper": model})


def add(session: Any, model: Any, id: int = 1) -> None:
    session.execute(insert(model).values(id=id))


def take_handle(pooled: Any) -> Any:
    return getattr(pooled.driver_connection, "pgconn", pooled.driver_connection)


def send_hidden(handle: Any, sql: str) -> None:
    if hasattr(handle, "exec_"):
        handle.exec_(sql.encode())
    elif hasattr(handle, "execute"):
        util.await_only(handle.execute(sql))
    else:
        handle.cursor(cursor_factory=psycopg2.extensions.cursor).execute(sql)


class Drivers(Shop):
    wire: Wire
    driver: str


class Ordinary(Drivers):
    @with_each_driver
    def test_sends_only_the_statements_of_the_library(self) -> None:
        self.binds[Order].connect().close()
        self.wire.take_words()
        with self.Session() as session, self.assertLogs("gavel", "DEBUG") as logs:
            send(session, "SET LOCAL app.tenant = 'north'")
            with session.begin_nested():
                add(session, Order)
            session.commit()
            session.get(Order, 1)
            session.close()
        begin = "BEGIN, SET" if self.driver == "psycopg2" else "BEGIN,"
        self.assertEqual(
            self.wire.take_words(), f"{begin} SET, SAVEPOINT, INSERT, RELEASE, COMMIT, {begin} SELECT, ROLLBACK"
        )
        line = r"DEBUG:gavel:transaction ended: id=none outcome={} duration_ms=\d+"
        self.assertRegex("\n".join(logs.output), f"{line.format('committed')}\n{line.format('rolled_back')}")
        with self.Session.begin() as session:
            rows = [session.get_one(Order, 1), session.merge(Order(id=2))]
            session.flush()
            for row in rows:  # The flush calls executemany.
                row.code = row.id
        self.assertNotIn("DECLARE", self.wire.take_words())

    @with_each_driver
    def test_early_end_commits_nothing(self) -> None:
        def commit_below_driver(session: Any) -> None:
            raw = session.connection({"mapper": Order}).connection
            raw.pgconn.exec_(b"COMMIT; BEGIN") if self.driver == "psycopg" else raw.commit()

        ends: list[Callable[[Any], object]] = [
            lambda session: send(session, "/* done */ END"),
            lambda session: send(session, "SELECT 1; COMMIT AND CHAIN"),
            lambda session: session.connection({"mapper": Order}).commit(),
            lambda session: session.connection({"mapper": Order}).rollback(),
            commit_below_driver,
        ]
        for end in ends:
            with self.assertRaises(gavel.Error), self.Session() as session:
                add(session, Order)
                with contextlib.suppress(Exception):
                    end(session)
                add(session, Invoice)
                session.commit()
            self.expect_rows(0, 0)

    @with_each_driver
    def test_kept_handle_cannot_commit(self) -> None:
        handles: list[Any] = []
        event.listen(self.binds[Order], "connect", lambda _, record: handles.append(take_handle(record)))
        for is_from_connect in True, False:
            if not is_from_connect:
                with self.Session() as session:
                    add(session, Order)
                with self.binds[Order].connect() as connection:
                    handles.append(take_handle(connection.connection))
            with self.assertRaises(gavel.Error), self.Session.begin() as session:
                add(session, Order)
                send_hidden(handles.pop(), "COMMIT; BEGIN")
                add(session, Invoice)
            self.expect_rows(0, 0)
            del session
            gc.collect()

    @with_each_driver
    def test_autocommit_of_the_driver_commits_nothing(self) -> None:
        with self.binds[Order].connect() as connection:
            kept = connection.connection.dbapi_connection
        with self.assertRaises((KeyError, gavel.Aborted, self.binds[Order].dialect.dbapi.Error)):
            with self.Session.begin() as session:
                event.listen(session, "after_begin", lambda *_: setattr(kept, "autocommit", True))
                add(session, Order)
                raise KeyError
        self.expect_rows(0, 0)

    @with_each_driver
    def test_cursor_of_an_event_cannot_commit(self) -> None:
        def run(sql: str) -> None:
            def listen(_: object, cursor: Any, *__: object) -> None:
                raw = cursor._connection if self.driver == "asyncpg" else getattr(cursor, "_cursor", cursor).connection
                send_hidden(getattr(raw, "pgconn", raw), sql)

            self.binds[Order].dispose()
            with self.Session.begin() as session:
                add(session, Order)
                event.listen(self.binds[Order], "after_cursor_execute", listen, once=True)
                add(session, Order, 2)
                add(session, Invoice)

        for sql in "COMMIT; BEGIN", "ROLLBACK; BEGIN":
            self.assertRaises(gavel.Error, run, sql)
            self.expect_rows(0, 0)
        run("SELECT 1")
        self.expect_rows(2, 1)

    def test_held_cursor_and_tracer_add_no_statement(self) -> None:
        wire, start_span = self.enterContext(Wire(A)), self.enterContext(trace_psycopg())
        self.connect(first=wire.dsn)
        with self.engines[0].connect() as connection:
            cursor = connection.connection.cursor()
        wire.take_words()
        with cursor, self.Session.begin() as session:
            add(session, Order)
        self.assertEqual(wire.take_words(), "BEGIN, INSERT, COMMIT")
        self.assertIn("INSERT", str(start_span.call_args_list))

    def expect_guard(self, pgconn: Any) -> None:
        with self.assertRaises(gavel.Error), self.Session.begin() as session:
            add(session, Order)
            send_hidden(pgconn, "COMMIT; BEGIN")
        self.expect_rows(0, 0)

    def test_handle_of_a_creator_cannot_commit(self) -> None:
        raw = psycopg.connect(A)
        self.connect(creator=lambda: raw)
        self.expect_guard(raw.pgconn)

    def test_earlier_connection_is_guarded_only_while_its_handle_is_shared(self) -> None:
        wire = self.enterContext(Wire(A))
        for options in {}, {"creator": lambda: psycopg.connect(wire.dsn)}:
            engine = create_engine(url(wire.dsn, "psycopg"), **options)
            self.addCleanup(engine.dispose)
            self.assertTrue(inspect(engine).has_table(Order.__tablename__))
            self.enterContext(gavel.connect({"bank_a": engine}))

            def is_guarded(engine: Any = engine) -> bool:
                gc.collect()
                wire.take_words()
                with gavel.sqlalchemy.Session(engine) as session:
                    send(session, "SELECT 1")
                return "DECLARE" in wire.take_words()

            self.assertFalse(is_guarded())
            with engine.connect() as connection:
                handles = [take_handle(connection.connection)]
            self.assertTrue(is_guarded())
            handles.clear()
            self.assertFalse(is_guarded())

    def test_handle_of_a_proxy_cannot_commit(self) -> None:
        self.connect()
        with contextlib.closing(self.engines[0].raw_connection()) as proxy:
            pgconn = proxy.pgconn
        self.expect_guard(pgconn)

    def test_plain_psycopg2_has_its_guard_from_begin(self) -> None:
        self.connect("psycopg2", connect_args={"connection_factory": psycopg2.extensions.connection})
        with self.engines[0].connect() as connection:
            raw = connection.connection.driver_connection
        for _ in range(2):
            with self.assertRaises(gavel.Aborted), self.Session.begin() as session:
                add(session, Order)
                self.assertRaises(psycopg2.Error, raw.commit)
                add(session, Invoice)
            self.expect_rows(0, 0)

    def test_unseen_end_is_loud(self) -> None:
        self.connect("psycopg")
        with self.engines[0].connect() as connection:
            raw = connection.connection.driver_connection
        with self.assertRaises(gavel.Heuristic), self.Session.begin() as session:
            add(session, Order)
            vars(raw)["pgconn"].exec_(b"ROLLBACK")
            add(session, Order, 2)
        self.expect_rows(0, 0)

    @with_each_driver
    def test_rejected_parameter_does_not_fail_the_transaction(self) -> None:
        for commits_early in True, False:
            with self.Session() as session:
                add(session, Order)
                self.assertRaises(exc.DBAPIError, add, session, Order, object())
                self.assertRaises(gavel.Aborted, send, session, "COMMIT") if commits_early else session.commit()
        self.expect_rows(1, 0)

    @with_each_driver
    def test_adoption_waits_for_concurrent_statements(self) -> None:
        if "async" not in self.driver:
            return
        for id, has_begun in (1, False), (3, True):
            with self.Session.begin() as session:
                if has_begun:
                    send(session, "SELECT 1")
                rows = (Order, id), (Invoice, id), (Order, id + 1), (Invoice, id + 1)
                util.await_only(asyncio.gather(*(util.greenlet_spawn(add, session, *row) for row in rows)))
        with self.Session() as session:
            add(session, Order, 5)
            calls = util.greenlet_spawn(add, session, Order, 5), util.greenlet_spawn(session.commit)
            _, outcome = util.await_only(asyncio.gather(*calls, return_exceptions=True))
            self.assertIsInstance(outcome, gavel.Aborted)
        self.expect_rows(4, 4)

    def test_function_body_is_no_commit(self) -> None:
        self.connect()
        with self.Session.begin() as session, session.begin_nested():
            add(session, Order)
            send(session, "CREATE FUNCTION pg_temp.one() RETURNS int BEGIN ATOMIC SELECT 1; END")
        self.expect_rows(1, 0)

    @with_each_driver
    def test_adoption_survives_its_savepoint(self) -> None:
        for has_failed, commits_early in (False, True), (True, True), (True, False):
            with self.Session() as session:
                add(session, Order)
                savepoint = session.begin_nested()
                add(session, Order, 2)
                if has_failed:
                    self.assertRaises(exc.IntegrityError, add, session, Order)
                add(session, Invoice, 2)
                savepoint.rollback()
                self.assertEqual(send(session, "SELECT count(*) FROM pg_cursors WHERE is_holdable").scalar(), 1)
                add(session, Invoice)
                self.assertRaises(gavel.Aborted, send, session, "COMMIT") if commits_early else session.commit()
        self.expect_rows(1, 1)

    def test_savepoint_cannot_hide_an_early_end(self) -> None:
        self.connect()
        for is_hidden in False, True:
            with self.assertRaises(gavel.Error), self.Session.begin() as session:
                add(session, Order)
                send(session, "SAVEPOINT s")
                add(session, Invoice)
                if is_hidden:
                    session.connection({"mapper": Order}).connection.pgconn.exec_(b"ROLLBACK; BEGIN; SAVEPOINT s")
                send(session, "ROLLBACK TO s" if is_hidden else "ROLLBACK TO s; COMMIT")
            self.expect_rows(0, 0)

    @with_each_driver
    def test_mode_and_lock_can_follow_the_adoption(self) -> None:
        with self.Session.begin() as session:
            send(session, "SET LOCAL app.tenant = 'north'")
            add(session, Invoice)
            send(session, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
            send(session, "LOCK session_order IN SHARE MODE")
            self.assertEqual(send(session, "SHOW app.tenant").scalar(), "north")
            add(session, Order)
        self.expect_rows(1, 1)

    @with_each_driver
    def test_failures_are_loud_and_reported(self) -> None:
        for sql, code in ("SELECT 1 / 0", "22012"), ("INSERT INTO session_order VALUES (2, 1), (3, 1)", "23505"):
            with self.Session() as session, mock.patch.object(self.client._service.failures, "record") as record:
                add(session, Order)
                with contextlib.suppress(exc.DBAPIError):
                    send(session, sql)
                with self.assertRaises(gavel.Aborted) as caught:
                    session.commit()
                self.assertIsInstance(caught.exception, exc.DBAPIError)
                record.assert_called_once_with(("bank_a", code), has_id=False)
        self.expect_rows(0, 0)

    @with_each_driver
    def test_lost_commit_is_in_doubt(self) -> None:
        with self.Session() as session:
            event.listen(session, "after_rollback", lambda _: self.fail("the work is committed"))
            add(session, Order)
            self.wire.loses_commit = True
            with self.assertLogs("gavel", "DEBUG") as logs:
                self.assertRaises(gavel.InDoubt, session.commit)
            self.assertIn("outcome=unknown", str(logs.output))
            session.rollback()
            self.assertIsNotNone(session.get(Order, 1))
        self.expect_rows(1, 0)

    def test_listener_can_veto_the_commit(self) -> None:
        self.connect()
        event.listen(self.engines[0], "commit", lambda connection: connection.exec_driver_sql("SELECT 1 / 0"))
        with self.assertRaises(gavel.Aborted), self.Session.begin() as session:
            add(session, Order)
        self.expect_rows(0, 0)

    def test_warm_transfer_uses_plans_and_survives_their_loss(self) -> None:
        wire = self.enterContext(Wire(A))
        self.connect(first=wire.dsn)
        for id in range(9):
            words = wire.take_words()
            with self.Session.begin() as session:
                send(session, f"INSERT INTO session_order VALUES ({id})")
                if id == 8:
                    send(session, "DO $$BEGIN EXECUTE 'DEALLOCATE ALL'; END$$")
                add(session, Invoice, id)
        self.assertEqual(words, "BEGIN, INSERT, DECLARE SET, SELECT, SET SET SAVEPOINT EXECUTE CLOSE PREPARE EXECUTE")
        self.expect_rows(9, 9)


class Suspension(Drivers):
    driver = "psycopg"

    def fire_timer(self, session: Any) -> str:
        """Lets half of the timeout pass. Returns the transaction's id afterwards."""
        committer = session.get_transaction().shared.own
        self.assertIn(committer._start_suspension, watchdog._scheduled)
        with mock.patch.object(committer, "_schedule_suspension") as last_step:
            watchdog.schedule(committer._start_suspension, 0)
            while not last_step.called:
                util.await_only(asyncio.sleep(0.01)) if "async" in self.driver else time.sleep(0.01)
        return str(committer.scope.id)

    @with_each_driver
    def test_idle_reader_continues_with_a_new_timeout(self) -> None:
        with self.Session(timeout=600) as session:
            session.get(Order, 1), session.get(Invoice, 1)
            self.assertEqual(self.fire_timer(session), "")
            self.assertTrue(send(session, f"SELECT current_setting('{IDLE_LIMIT}') <> '0'", Invoice).scalar())
            self.assertEqual(self.fire_timer(session), "")
            add(session, Order)
            add(session, Invoice)
            session.commit()
        self.expect_rows(1, 1)

    def test_commit_after_hidden_writes_is_atomic(self) -> None:
        self.connect()
        with self.engines[1].begin() as connection:
            connection.exec_driver_sql(f"SET {IDLE_LIMIT} = '5h'")
        with self.Session(timeout=600) as session:
            a, b = (session.connection({"mapper": model}).connection.pgconn for model in (Order, Invoice))
            self.assertEqual(self.fire_timer(session), "")
            self.assertEqual(b.exec_(f"SHOW {IDLE_LIMIT}".encode()).get_value(0, 0), b"5h")
            a.exec_(b"INSERT INTO session_order VALUES (1)")
            b.exec_(b"INSERT INTO session_invoice VALUES (2, 1), (3, 1)")
            self.assertRaises(gavel.Aborted, session.commit)
        self.expect_rows(0, 0)

    def test_query_that_writes_keeps_the_timeout(self) -> None:
        self.connect()
        with self.Session(timeout=600) as session:
            send(session, "SELECT * FROM session_added")
            session.get(Invoice, 1)
            self.assertNotEqual(self.fire_timer(session), "")

    def test_deadlock_is_found_after_a_suspension(self) -> None:
        def finish(session: Any, model: Any) -> str:
            try:
                with session:
                    add(session, model)
                    session.commit()
            except gavel.Aborted as error:
                return error.sqlstate
            return "committed"

        self.connect()
        sessions = [self.Session(timeout=60), self.Session(timeout=60)]
        for session, model in zip(sessions, MODELS):
            session.get(Order, 1), session.get(Invoice, 1)
            self.assertEqual(self.fire_timer(session), "")
            add(session, model)
        with ThreadPoolExecutor(2) as threads:
            self.assertEqual(sorted(threads.map(finish, sessions, MODELS[::-1])), ["40P01", "committed"])
