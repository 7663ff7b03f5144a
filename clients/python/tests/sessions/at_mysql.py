"""The session class and bare connections, with both banks at MySQL or MariaDB. DRIVER is pymysql or mysqldb."""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import os
import subprocess
import sys
import threading
import time
import warnings
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar, copy_context
from typing import Any
from unittest import mock

import test_differential
from banks import NAMES
from driver.library import parse_mysql_url
from shop import MODELS, OBSERVERS, Invoice, Order, Shop, clear_tables, read_rows
from sqlalchemy import event, exc, func, insert, select, text

import gavel.sqlalchemy
import gavel.testing
from gavel._threads import await_readable

DRIVER = os.environ["DRIVER"]


def add_row(connection: Any, id: int = 1) -> None:
    connection.query(f"INSERT INTO session_order (id) VALUES ({id})")


def has_session(id: int) -> bool:
    return bool(OBSERVERS[0].execute(f"SELECT 1 FROM information_schema.processlist WHERE id = {id}").fetchone())


def await_end(session: int) -> None:
    deadline = time.monotonic() + 60
    while has_session(session):
        assert time.monotonic() < deadline, f"session {session} has not ended"
        time.sleep(0.01)


def kill_session(connection: Any) -> None:
    OBSERVERS[0].execute(f"KILL {connection.thread_id()}")
    await_end(connection.thread_id())


class Differential(test_differential.Comparison):
    """The errors differ between the products, so both banks need the same product."""

    def test_two_databases_act_as_one(self) -> None:
        self.compare(DRIVER, 0)


class Sessions(Shop):
    def connect_bare(self, name: str = NAMES[0], **options: Any) -> Any:
        module = importlib.import_module("MySQLdb" if DRIVER == "mysqldb" else DRIVER)
        return self.enterContext(module.connect(**parse_mysql_url(os.environ[name.upper()]), **options))

    def test_caught_error_undoes_only_its_statement(self) -> None:
        self.connect(DRIVER, pool_pre_ping=True)
        with self.Session.begin() as session:
            session.add_all([Order(id=1), Invoice(id=1)])
            with self.assertRaises(exc.IntegrityError):
                session.execute(insert(Order).values(id=1))
        self.expect_rows(1, 1)

    def test_second_database_does_not_end_a_stream(self) -> None:
        self.connect(DRIVER)
        OBSERVERS[0].execute("INSERT INTO session_order (id) VALUES (1), (2), (3), (4)")
        with self.Session.begin() as session:
            for id in session.scalars(select(Order.id).execution_options(yield_per=1)):
                session.execute(insert(Invoice).values(id=id))
        self.expect_rows(4, 4)

    def test_concurrent_sessions_keep_their_locks(self) -> None:
        def withdraw() -> None:
            with self.Session.begin() as session:
                order = session.get_one(Order, 1, with_for_update=True)
                time.sleep(0.02)
                order.code = (order.code or 0) - 10

        self.connect(DRIVER)
        OBSERVERS[0].execute("INSERT INTO session_order VALUES (1, 1000)")
        with self.client.transaction(), ThreadPoolExecutor(3) as threads:
            for job in [threads.submit(copy_context().run, withdraw) for _ in range(3)]:
                job.result()
        self.assertEqual(list(read_rows()[0]), [(1, 970)])

    def test_open_session_never_gets_another_configuration(self) -> None:
        def read_after(first_zone: str, second_zone: str) -> object:
            with self.client.transaction(), self.open_at_first() as first, self.open_at_first() as second:
                for session, zone in (first, first_zone), (second, second_zone):
                    session.execute(text("SET time_zone = :zone"), {"zone": zone})
                return first.scalar(text("SELECT @@time_zone"))

        self.connect(DRIVER)
        self.assertEqual(read_after("+01:00", "+01:00"), "+01:00")
        self.assertRaisesRegex(gavel.Aborted, "of another open session", read_after, "+01:00", "+02:00")

    def test_open_session_never_gets_the_values_of_an_ended_session(self) -> None:
        def read_after(own: str, others: list[str], *texts: str) -> object:
            with self.client.transaction(), self.open_at_first() as first, first.begin():
                first.execute(text(own))
                with self.open_at_first() as second, second.begin():
                    for other in others:
                        second.execute(text(other))
                return [first.execute(text(statement)) for statement in texts][-1].scalar()

        self.connect(DRIVER)
        checks = "SET foreign_key_checks = 0", "SET foreign_key_checks = 1"
        self.assertEqual(read_after("DO 0", [*checks, "SET @row = 0"], "SELECT @@foreign_key_checks"), 1)
        self.assertEqual(read_after("SET @tenant = 1", ["SET @tenant = 2"], "SET @tenant = 1", "SELECT @tenant"), 1)
        self.assertEqual(read_after("SELECT @row := 1", ["SELECT @row := 2"], "SELECT 3"), 3)
        for query in "SELECT FOUND_ROWS()", "SELECT ROW_COUNT()", "SHOW WARNINGS":
            self.assertRaisesRegex(gavel.Aborted, "statement of another session", read_after, "DO 0", ["DO 1"], query)
        for own, other, query in (
            ("DO 0", "SET @row = 1, SESSION time_zone = '+03:00'", "SELECT NOW()"),
            ("DO 0", "SET NAMES latin1", "SELECT 1"),
            ("DO 0", "USE information_schema", "SELECT 1"),
            ("SET @tenant = 1", "SET @tenant = 2", "SELECT 1"),
            ("DO 0", "SET @tenant = 3", "SELECT @tenant"),
            ("SELECT @tenant := 4", "SELECT @tenant := 5", "SELECT @tenant"),
            ("SELECT 6 INTO @tenant", "SELECT 0, 7 INTO @row, @tenant", "SELECT @tenant"),
        ):
            self.assertRaisesRegex(gavel.Aborted, "another session has changed", read_after, own, [other], query)
            self.engines[0].dispose()

    def test_attempt_at_the_user_lock_of_an_open_session_is_refused(self) -> None:
        def attempt(name: str) -> object:
            with self.client.transaction(), self.open_at_first() as first, self.open_at_first() as second:
                first.execute(select(func.get_lock("north", 0)))
                result = second.scalar(select(func.get_lock(name, 0)))
                first.execute(text("SELECT RELEASE_LOCK('north'), RELEASE_LOCK('south')"))
                return result

        self.connect(DRIVER)
        self.assertEqual(attempt("south"), 1)
        self.assertRaisesRegex(gavel.Aborted, "locks of another open session", attempt, "north")

    def test_each_session_has_the_values_of_its_checkout(self) -> None:
        def read(session: Any, name: str) -> object:
            tenant.set(name)
            return session.scalar(text("SELECT @tenant"))

        self.connect(DRIVER)
        tenant = ContextVar[str]("tenant")
        event.listen(self.engines[0], "checkout", lambda c, *_: c.cursor().execute("SET @tenant = %s", [tenant.get()]))
        with self.client.transaction(), self.open_at_first() as first, self.open_at_first() as second:
            seen = [read(first, "north"), read(second, "south"), read(first, "west"), read(second, "west")]
        self.assertEqual(seen, ["north", "south", "north", "south"])

    def open_at_first(self) -> gavel.sqlalchemy.Session:
        return gavel.sqlalchemy.Session(self.engines[0])

    def test_query_with_a_setting_is_no_write(self) -> None:
        if "MariaDB" not in OBSERVERS[0].execute("SELECT VERSION()").fetchone()[0]:
            return
        self.connect(DRIVER)
        with self.client.transaction(), self.Session() as reader:
            reader.scalars(select(Order.id)).all()
            query = text("SET STATEMENT max_statement_time = 5 FOR SELECT 2")
            self.assertEqual(reader.scalar(query, bind_arguments={"mapper": Order}), 2)

    def test_second_session_cannot_shorten_a_stream(self) -> None:
        def copy_orders(batch_size: int) -> None:
            with self.client.transaction(), self.Session() as reader, self.Session() as writer:
                for ids in reader.scalars(select(Order.id).execution_options(yield_per=batch_size)).partitions():
                    writer.execute(insert(Order), [{"id": -id} for id in ids])
                writer.commit()
                reader.commit()

        self.connect(DRIVER)
        warnings.filterwarnings("ignore", "Previous unbuffered result")
        OBSERVERS[0].execute("INSERT INTO session_order (id) VALUES (1), (2), (3), (4)")
        self.assertRaises(gavel.Aborted if DRIVER == "pymysql" else exc.DBAPIError, copy_orders, 3)
        self.expect_rows(4, 0)
        if DRIVER == "pymysql":  # mysqlclient refuses any statement before the end of the stream.
            copy_orders(4)
            self.expect_rows(8, 0)

    def test_close_within_a_block_fails_only_after_a_write(self) -> None:
        self.connect(DRIVER)
        with self.client.transaction(), self.Session() as session:
            session.scalars(select(Order)).all()
        with self.assertRaisesRegex(gavel.Aborted, "was closed"), self.client.transaction(), self.Session() as session:
            session.execute(select(func.add_order(1)), bind_arguments={"mapper": Order})
        self.expect_rows(0, 0)

    def test_write_check_keeps_the_state_of_the_last_query(self) -> None:
        self.connect(DRIVER)
        OBSERVERS[0].execute("INSERT INTO session_order (id) VALUES (1), (2), (3)")
        with self.client.transaction(), gavel.sqlalchemy.Session(self.engines[0]) as session:
            for read in ["SELECT FOUND_ROWS()"], ["SET @rows = FOUND_ROWS()", "SELECT @rows"]:
                session.execute(text("SELECT SQL_CALC_FOUND_ROWS id FROM session_order LIMIT 1"))
                self.assertEqual([session.execute(text(statement)) for statement in read][-1].scalar(), 3)
            session.execute(text("SELECT 1 / 0"))
            self.assertEqual(session.scalar(text("SHOW COUNT(*) WARNINGS")), 1)

    def test_write_counts_for_the_session_that_has_sent_it(self) -> None:
        def run(writer_commits: bool) -> None:
            with self.client.transaction(), self.Session() as writer, self.Session() as reader:
                reader.scalars(select(Order)).all()
                writer.execute(select(func.add_order(1)), bind_arguments={"mapper": Order})
                reader.scalars(select(Order)).all()
                self.client.join(NAMES[0]).execute(insert(Order).values(id=2))
                reader.close()
                if writer_commits:
                    writer.commit()

        self.connect(DRIVER)
        self.assertRaisesRegex(gavel.Aborted, "was closed", run, False)
        run(True)
        self.expect_rows(2, 0)

    def test_second_database_keeps_the_values_of_the_driver(self) -> None:
        self.connect(DRIVER)
        connection = self.connect_bare()
        with self.client.transaction() as tx:
            tx.join(NAMES[0], connection).query("INSERT INTO session_order (id) VALUES (1), (LAST_INSERT_ID(7))")
            before = connection.insert_id(), connection.affected_rows()
            tx.join(NAMES[1])
            self.assertEqual([before, (connection.insert_id(), connection.affected_rows())], [(7, 2)] * 2)
            add_row(connection, 2)
            self.assertEqual((connection.insert_id(), connection.affected_rows()), (0, 1))

    def test_first_call_cannot_pass_a_replaced_count(self) -> None:
        def call(*statements: str) -> None:
            with self.client.transaction() as tx:
                for statement in "INSERT INTO session_order (id) VALUES (7), (8)", *statements:
                    tx.join(NAMES[0]).execute(text(statement))

        self.connect(DRIVER)
        add = "CALL try_statement(CONCAT('DO add_order(', {}, ')'))".format
        self.assertRaisesRegex(gavel.Aborted, "pass the variable", call, add("ROW_COUNT()"))
        call("SET @rows = ROW_COUNT()", add("@rows"))
        self.assertEqual([id for id, _ in read_rows()[0]], [2, 7, 8])

    def test_lone_branch_outlasts_its_reservation(self) -> None:
        self.connect(DRIVER)
        with self.Session(timeout=0.5) as session:
            session.execute(insert(Invoice).values(id=1))
            time.sleep(1)
            session.commit()
        self.expect_rows(0, 1)

    def test_fixture_rolls_back(self) -> None:
        self.connect(DRIVER)
        with gavel.testing.rollback(self.client):
            with self.Session.begin() as session:
                session.add_all([Order(id=1), Invoice(id=1)])
            with self.client.transaction(), self.Session.begin() as session:
                session.add(Order(id=2))
                self.assertEqual(session.scalars(select(Order.id)).all(), [1, 2])
        self.expect_rows(0, 0)

    def test_caught_misuse_of_the_driver_fails_the_block(self) -> None:
        self.connect(DRIVER)
        calls: list[Any] = [
            lambda c: c.query("ROLLBACK TO missing"),
            lambda c: c.autocommit(True),
            lambda c: c.begin(),
            lambda c: c.query("SET SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE"),
            lambda c: c.connect() if DRIVER == "pymysql" else c.change_user("app", "", NAMES[0]),
        ]
        for call in calls:
            with self.assertRaises(gavel.Aborted), self.client.transaction(*NAMES) as tx:
                connection = tx.join(NAMES[0]).connection.dbapi_connection
                connection.query("INSERT INTO session_order (id) VALUES (1)")
                self.assertRaises((gavel.Aborted, connection.Error), call, connection)
        self.expect_rows(0, 0)

    def test_procedure_with_its_own_transaction_rolls_back(self) -> None:
        self.connect(DRIVER)
        for model in Order, Invoice:
            with self.assertRaisesRegex(gavel.Aborted, "a procedure"), self.Session.begin() as session:
                session.execute(text("CALL add_alone()"), bind_arguments={"mapper": model})
        with self.Session.begin() as session:
            session.execute(text("CALL add_within()"), bind_arguments={"mapper": Order})
            session.add(Invoice(id=1))
        self.expect_rows(1, 1)

    def test_swallowed_ddl_rolls_back(self) -> None:
        def call(model: Any, statement: str) -> None:
            with self.Session.begin() as session:
                session.add_all([Order(id=1), Invoice(id=1)])
                session.connection({"mapper": model}).exec_driver_sql("CALL try_statement(%s)", (statement,))

        self.connect(DRIVER)
        for model, observer in zip((Order, Invoice), OBSERVERS):
            for statement in "TRUNCATE session_order", "DROP TABLE IF EXISTS scratch", "CREATE TABLE scratch (n int)":
                self.assertRaisesRegex(gavel.Aborted, "a procedure", call, model, statement)
            self.expect_rows(0, 0)
            if "MariaDB" in observer.execute("SELECT @@version").fetchone()[0]:
                call(model, "CALL create_temporary()")
                clear_tables()
            else:
                self.assertRaisesRegex(gavel.Aborted, "a procedure", call, model, "CALL create_temporary()")

    def test_level_before_the_join_is_refused(self) -> None:
        self.connect(DRIVER)
        with self.engines[0].connect() as pooled:
            connection = pooled.connection.dbapi_connection
            connection.query("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE")
            with self.assertRaisesRegex(ValueError, "would be lost"), self.client.transaction() as tx:
                tx.join(NAMES[0], connection)

    def test_mode_before_the_first_join_is_refused(self) -> None:
        def join(*statements: str) -> None:
            connection = self.connect_bare()
            for statement in statements:
                connection.commit() if statement == "COMMIT" else connection.cursor().execute(statement)
            self.client.run(lambda tx: tx.join(NAMES[0], connection))

        self.connect(DRIVER)
        mode = "SET TRANSACTION READ ONLY"
        for statements in [mode], [mode, "SET @tenant = 1"]:
            self.assertRaisesRegex(ValueError, "would be lost", join, *statements)
        join(mode, "COMMIT")
        join("SET SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE")

    def test_unjoined_connection_is_left_alone(self) -> None:
        connection = self.connect_bare()
        with mock.patch("gavel._libraries.mysql.split_text", self.fail):
            add_row(connection)
            connection.cursor().execute("\n  select ';'")
            connection.rollback()
        self.assertEqual([name for name in vars(connection) if "gavel" in name], [])

    def test_mode_before_the_client_is_refused(self) -> None:
        module = "MySQLdb" if DRIVER == "mysqldb" else DRIVER
        for imports in f"gavel, {module}", f"{module}, gavel":
            program = f"""import {imports}
connection = {module}.connect(**{parse_mysql_url(os.environ["BANK_A"])!r})
connection.query("SET TRANSACTION READ ONLY")
gavel.connect().run(lambda tx: tx.join("bank_a", connection))"""
            result = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
            self.assertIn("would be lost", result.stderr)

    def test_swallowed_deadlock_is_retryable(self) -> None:
        self.connect(DRIVER)
        add = "INSERT INTO session_order (id) VALUES "
        for name in NAMES:
            victim, winner = self.connect_bare(name), self.connect_bare(name)
            for last in "DO 0", add + "(9)":
                with self.assertRaises((gavel.Aborted, victim.Error)) as caught, self.client.transaction() as tx:
                    tx.join(name, victim).query(add + "(1)")
                    winner.query(add + "(2), (3), (4), (5), (6), (7), (8)")  # The smaller transaction is the victim.
                    with ThreadPoolExecutor(1) as thread:
                        waiting = thread.submit(winner.query, add + "(1)")
                        victim.query(f"CALL try_statement('{add}(2)')")
                    waiting.result()
                    victim.query(last)
                winner.rollback()
                self.assertIn("deadlock", str(caught.exception))
                self.assertTrue(gavel.retryable(caught.exception))
        self.expect_rows(0, 0)

    def test_only_a_refused_cleanup_costs_the_connections(self) -> None:
        def read_sessions(session: Any) -> list[int]:
            return [session.scalar(select(func.connection_id()), bind_arguments={"mapper": at}) for at in MODELS]

        self.connect(DRIVER)
        for block in contextlib.nullcontext, self.client.transaction:
            for cleans_up in False, True:
                with self.assertRaises((gavel.Aborted, exc.DBAPIError)), block(), self.Session.begin() as session:
                    before = read_sessions(session)
                    try:
                        session.execute(text("KILL QUERY CONNECTION_ID()"), bind_arguments={"mapper": Invoice})
                    finally:
                        if cleans_up:
                            session.execute(text("SET foreign_key_checks = 1"), bind_arguments={"mapper": Invoice})
                if cleans_up:
                    await_end(before[0])
                with self.Session.begin() as session:
                    self.assertEqual([a == b for a, b in zip(before, read_sessions(session))], [not cleans_up] * 2)

    def test_reconnect_within_a_block_commits_nothing(self) -> None:
        def transfer(notice_loss: Any, continues: bool) -> None:
            connection = self.connect_bare(autocommit=True)
            connection.ping(True)
            with self.client.transaction() as tx:
                add_row(tx.join(NAMES[0], connection))
                tx.join(NAMES[1]).execute(insert(Invoice).values(id=1))
                kill_session(connection)
                with contextlib.suppress(gavel.Aborted, connection.Error):
                    notice_loss(connection)
                if continues:
                    with contextlib.suppress(gavel.Aborted, connection.Error):
                        add_row(connection, 2)

        self.connect(DRIVER)
        warnings.simplefilter("ignore", DeprecationWarning)
        for notice_loss in lambda c: c.ping(True), lambda c: c.set_character_set("latin1"), bool:
            for continues in True, False:
                self.assertRaises(gavel.Aborted, transfer, notice_loss, continues)
                self.expect_rows(0, 0)

    def test_waiting_commit_continues_in_the_background(self) -> None:
        def await_reply(descriptor: int, timeout: float | None) -> bool:
            if timeout is None:
                return backup_ends.wait() and await_readable(descriptor, None)
            if is_interrupted:
                raise KeyboardInterrupt
            return False

        if "MariaDB" not in OBSERVERS[0].execute("SELECT @@version").fetchone()[0]:
            self.skipTest("MySQL has no attached branches")
        self.connect(DRIVER)
        backup_ends = threading.Event()
        self.addCleanup(backup_ends.set)
        self.enterContext(mock.patch("gavel._libraries.mysql.await_readable", await_reply))
        for id, is_interrupted in (1, False), (2, True):
            connection = self.connect_bare()
            session = connection.thread_id()
            with self.assertRaises(KeyboardInterrupt) if is_interrupted else contextlib.nullcontext():
                with self.client.transaction(*NAMES) as tx:
                    add_row(tx.join(NAMES[0], connection), id)
            self.assertFalse(connection.open)
            self.assertTrue(has_session(session))
        backup_ends.set()
        await_end(session)
        self.expect_rows(2, 0)

    def test_statement_lists_are_refused(self) -> None:
        self.connect(DRIVER)
        for name in NAMES:
            for method in "begin_statements", "prepare_statements":
                with self.assertRaisesRegex(TypeError, "need PostgreSQL"), self.client.transaction() as tx:
                    getattr(tx, method)(name)

    def test_asyncio_is_refused(self) -> None:
        async def join() -> None:
            async with self.client.transaction() as tx:
                await tx.join(NAMES[0], self.connect_bare())

        self.connect(DRIVER)
        self.assertRaisesRegex(TypeError, "MySQL or MariaDB would block", asyncio.run, join())

    def test_snapshots_are_refused(self) -> None:
        self.connect(DRIVER)
        with self.assertRaisesRegex(TypeError, "needs PostgreSQL"):
            self.client.run(self.fail, *NAMES, global_isolation="repeatable read")
        self.expect_rows(0, 0)
