"""A session's ordinary transaction on psycopg2, where a cursor from a constructor bypasses gavel."""

from __future__ import annotations

import contextlib
import io
import os
from collections.abc import Callable
from functools import partial
from operator import attrgetter, methodcaller
from typing import Any
from unittest import skipIf

import psycopg2
from banks import A
from psycopg2 import extensions, extras, sql
from shop import OBSERVERS, Invoice, Order, Shop, clear_tables
from sqlalchemy import event, exc, insert, text
from wire import Wire

import gavel
import gavel.psycopg2
from gavel._libraries.find_driver import unwrap

INSERT = "INSERT INTO session_order VALUES (7)"


def add(session: Any, model: Any, id: int = 1) -> None:
    session.execute(insert(model).values(id=id))


def send(session: Any, statement: str) -> Any:
    return session.execute(text(statement), bind_arguments={"mapper": Order})


class Implicit(Shop):
    """The engine has no `connection_factory`. The program has kept the driver's connection."""

    arguments: dict[str, Any] = {}  # noqa: RUF012
    dsn = A

    def setUp(self) -> None:
        super().setUp()
        self.wire = self.enterContext(Wire(self.dsn))
        self.open_engines()

    def open_engines(self, **options: Any) -> None:
        self.connect("psycopg2", first=self.wire.dsn, connect_args=self.arguments, **options)
        self.take_connection()

    def take_connection(self) -> None:
        with self.engines[0].connect() as connection:
            self.raw = unwrap(connection.connection.driver_connection)
        self.wire.take_words()

    def hide(self, statement: str) -> None:
        cursor: Any = extras.DictCursor(self.raw)
        cursor.execute(statement)

    def begin(self) -> Any:
        """Returns a session that has its connection, and has sent no statement."""
        session = self.enterContext(self.Session())
        session.connection({"mapper": Order})
        return session

    def test_sends_one_setting_and_holds_no_snapshot(self) -> None:
        session = self.begin()
        pid = send(session, "SELECT pg_backend_pid()").scalar()
        query = "SELECT state, backend_xmin FROM pg_stat_activity WHERE pid = %s"
        self.assertEqual(OBSERVERS[0].execute(query, [pid]).fetchall(), [("idle in transaction", None)])
        add(session, Order)
        session.commit()
        self.assertEqual(self.wire.take_words(), "BEGIN, SET SELECT, INSERT, COMMIT")

    def test_first_statement_of_any_form_has_the_flag(self) -> None:
        class Direct(extensions.cursor):
            def execute(self, query: Any, vars: Any = None) -> None:
                extensions.cursor.execute(self, query, vars)

        calls: list[tuple[Callable[[Any], object], str]] = [
            (lambda raw: raw.cursor().execute(b"SELECT 1"), "SET SELECT"),
            (lambda raw: raw.cursor().execute(query=sql.SQL("SELECT {}").format(sql.Literal("%"))), "SET SELECT"),
            (lambda raw: raw.cursor(cursor_factory=extras.RealDictCursor).execute("select %s", [1]), "SET select"),
            (lambda raw: extras.execute_values(raw.cursor(), "VALUES %s", [[1], [2]]), "SET VALUES"),
            (lambda raw: extras.execute_batch(raw.cursor(), "SELECT %s", [[1], [2]]), "SET SELECT SELECT"),
            (lambda raw: raw.cursor().executemany("SELECT %s", [[1]]), "SELECT, SET"),
            (lambda raw: raw.cursor().callproc("abs", [1]), "SELECT, SET"),
            (lambda raw: raw.cursor(cursor_factory=Direct).execute("SELECT 1"), "SELECT, SET"),
            (lambda raw: (rows := raw.cursor("c"), rows.execute("SELECT 1"), rows.fetchall()), "DECLARE, SET, FETCH"),
        ]
        for call, words in calls:
            with self.subTest(words), self.assertRaises(gavel.Heuristic), self.begin() as session:
                self.wire.take_words()
                call(self.raw)
                send(session, "SELECT 1")
                self.assertEqual(self.wire.take_words(), f"BEGIN, {words}, SELECT")
                self.hide("COMMIT; BEGIN")

    def test_flag_does_not_show_in_the_query(self) -> None:
        logged: list[bytes] = []

        class Logging(extensions.cursor):
            def execute(self, query: Any, vars: Any = None) -> None:
                super().execute(query, vars)
                logged.extend([query.encode(), self.query or b""])

        with self.begin(), self.raw.cursor(cursor_factory=Logging) as cursor:
            cursor.execute("SELECT %s", [1])
            self.assertEqual((cursor.fetchall(), cursor.statusmessage), ([(1,)], "SELECT 1"))
        self.assertEqual(logged, [b"SELECT %s", b"SELECT 1"])

    def test_calls_that_send_nothing_are_harmless(self) -> None:
        session = self.begin()
        self.raw.cursor().executemany(INSERT, [])
        self.assertRaises(IndexError, self.raw.cursor().execute, "SELECT %s, %s", [1])
        extensions.quote_ident("name", self.raw)
        add(session, Order)
        extensions.quote_ident("name", self.raw)
        session.commit()
        self.assertEqual(self.wire.take_words(), "BEGIN, SET INSERT, SHOW, COMMIT")

    def test_cursor_class_can_retry_an_unsent_text(self) -> None:
        class Retrying(extensions.cursor):
            def execute(self, query: Any, vars: Any = None) -> None:
                with contextlib.suppress(IndexError):
                    super().execute(query, vars)
                super().execute(query, [1, 2])

        session = self.begin()
        self.raw.cursor(cursor_factory=Retrying).execute("SELECT %s, %s", [1])
        self.hide(INSERT)
        session.commit()
        self.expect_rows(1, 0)

    def test_hidden_writes_belong_to_the_transaction(self) -> None:
        for is_first in False, True:
            for invoices, commits in (0, True), (0, False), (1, True), (1, False):
                with self.subTest(is_first=is_first, invoices=invoices, commits=commits), self.begin() as session:
                    clear_tables()
                    if not is_first:
                        send(session, "SELECT 1")
                    self.hide(INSERT)
                    if invoices:
                        add(session, Invoice)
                    session.commit() if commits else session.rollback()
                    self.expect_rows(commits, invoices * commits)

    def test_hidden_commit_is_heuristic(self) -> None:
        endings: list[Callable[[Any], object]] = [
            lambda session: session.commit(), lambda session: session.rollback(),
            lambda session: add(session, Order, 2), lambda session: add(session, Invoice),
            lambda _: self.raw.rollback(), lambda _: self.raw.close(), lambda session: session.invalidate(),
        ]  # fmt: skip
        for first, hidden in (INSERT, "COMMIT"), (INSERT, "COMMIT; BEGIN"), ("", f"{INSERT}; COMMIT"):
            for i, end in enumerate(endings):
                clear_tables()
                with self.subTest(hidden, ending=i):
                    with self.assertRaises(gavel.Heuristic), self.begin() as session:
                        if first:
                            send(session, first)
                        self.hide(hidden)
                        end(session)
                    self.expect_rows(1, 0)
                if self.raw.closed:
                    self.engines[0].dispose()
                self.take_connection()

    def test_commit_that_is_added_to_a_text_is_heuristic(self) -> None:
        class Chaining(extensions.cursor):
            def execute(self, query: Any, vars: Any = None) -> None:
                super().execute("COMMIT AND CHAIN")
                super().execute(query, vars)

        class Direct(extensions.cursor):
            def execute(self, query: Any, vars: Any = None) -> None:
                extensions.cursor.execute(self, f"{query}; COMMIT; BEGIN", vars)

        commit, failure = [extensions.AsIs("1; COMMIT; BEGIN")], [extensions.AsIs("1; COMMIT; BEGIN; SELECT 1 / 0")]
        calls: list[Callable[[Any], object]] = [
            lambda raw: raw.cursor().execute("SELECT %s", commit),
            lambda raw: raw.cursor().execute("SELECT %s", failure),
            lambda raw: raw.cursor().executemany("SELECT %s", [commit, [1]]),
            lambda raw: raw.cursor().executemany("SELECT %s", [failure]),
            lambda raw: raw.cursor(cursor_factory=Chaining).execute("SELECT 1"),
            lambda raw: raw.cursor(cursor_factory=Direct).execute("SELECT 1"),
        ]
        for i, call in enumerate(calls):
            for joins in False, True:
                clear_tables()
                with self.subTest(i, joins=joins):
                    with self.assertRaises(gavel.Heuristic), self.begin() as session:
                        add(session, Order)
                        with contextlib.suppress(psycopg2.DataError):
                            call(self.raw)
                        if joins:
                            add(session, Invoice)
                            session.commit()
                    self.expect_rows(1, 0)
                self.take_connection()

    def test_named_cursor_does_not_prevent_the_proof(self) -> None:
        with self.assertRaises(gavel.Heuristic), self.begin() as session:
            add(session, Order)
            rows = self.raw.cursor("c")
            rows.execute("SELECT 1")
            self.hide("COMMIT; BEGIN")
            self.assertRaises(psycopg2.errors.InvalidCursorName, rows.fetchall)
        self.expect_rows(1, 0)

    def test_quoted_commit_is_a_value(self) -> None:
        session = self.begin()
        self.raw.cursor().execute("SELECT %s", ["\\'; COMMIT; BEGIN"])
        add(session, Order)
        session.commit()
        self.assertEqual(self.wire.take_words().split(", ")[-2:], ["INSERT", "COMMIT"])
        self.expect_rows(1, 0)

    def test_hidden_commit_is_refused_after_the_join(self) -> None:
        with self.assertRaises(gavel.Error), self.begin() as session:
            add(session, Order)
            add(session, Invoice)
            self.assertRaises(psycopg2.Error, self.hide, "COMMIT; BEGIN")
            session.commit()
        self.expect_rows(0, 0)

    def test_hidden_savepoint_survives_the_join(self) -> None:
        for has_failed, commits in (False, False), (True, False), (True, True), (False, True):
            clear_tables()
            session = self.begin()
            add(session, Order)
            self.hide(f"SAVEPOINT s; {INSERT}")
            if has_failed:
                self.assertRaises(psycopg2.IntegrityError, self.hide, INSERT)
            add(session, Invoice)
            self.hide("ROLLBACK TO s")
            session.commit() if commits else session.rollback()
            self.expect_rows(commits, commits)

    def test_failure_only_postpones_the_proof(self) -> None:
        for joins_first in False, True:
            clear_tables()
            with self.assertRaises(gavel.Heuristic), self.begin() as session:
                add(session, Order)
                self.assertRaises(psycopg2.DataError, self.hide, "COMMIT; BEGIN; SAVEPOINT s; SELECT 1 / 0")
                if joins_first:
                    add(session, Invoice)
                send(session, "ROLLBACK TO s")
                session.commit()
            self.expect_rows(1, 0)
            self.take_connection()

    def test_hidden_error_rolls_back(self) -> None:
        with self.begin() as session:
            add(session, Order)
            self.assertRaises(psycopg2.DataError, self.hide, "SELECT 1 / 0")
            self.assertRaises(exc.InternalError, add, session, Order, 2)
        self.expect_rows(0, 0)

    def test_hidden_write_survives_a_late_snapshot(self) -> None:
        self.open_engines(isolation_level="REPEATABLE READ")
        for id, joins_first in enumerate([False, True]):
            session = self.begin()
            if joins_first:
                add(session, Invoice, id)
            self.hide(f"INSERT INTO session_order VALUES ({id})")
            if not joins_first:
                add(session, Invoice, id)
            send(session, "SELECT 1")
            session.commit()
        self.expect_rows(2, 2)

    def test_calls_that_end_the_transaction_commit_nothing(self) -> None:
        def leave_block(raw: Any) -> None:
            with raw:
                pass

        ends: list[Callable[[Any], object]] = [
            lambda raw: raw.commit(), lambda raw: raw.rollback(), leave_block, lambda raw: raw.reset(),
            lambda raw: raw.set_isolation_level(1), lambda raw: raw.set_client_encoding("LATIN1"),
            lambda raw: raw.cursor(cursor_factory=extras.DictCursor).execute("COMMIT; BEGIN"),
            lambda raw: raw.cursor().copy_expert("COMMIT", io.StringIO()),
            lambda raw: extras.execute_batch(raw.cursor(), "COMMIT", [[]]),
        ]  # fmt: skip
        for i, end in enumerate(ends):
            if i == 7 and extensions.get_wait_callback():
                continue
            with self.subTest(i), self.assertRaises(gavel.Aborted), self.begin() as session:
                add(session, Order)
                with contextlib.suppress(psycopg2.Error, gavel.Aborted):
                    end(self.raw)
                if self.raw.status == extensions.STATUS_READY:
                    self.assertRaises(psycopg2.errors.ReadOnlySqlTransaction, self.hide, f"{INSERT}; COMMIT")
                session.commit()
            self.expect_rows(0, 0)
            self.engines[0].dispose()
            self.take_connection()

    def test_modes_cannot_change_before_the_first_statement(self) -> None:
        calls: list[Callable[[Any], object]] = [
            lambda raw: raw.set_session(autocommit=True), lambda raw: setattr(raw, "autocommit", True),
            lambda raw: raw.tpc_begin("name"), lambda raw: raw.tpc_prepare(), lambda raw: raw.tpc_commit("name"),
            lambda raw: raw.tpc_rollback("name"),
        ]  # fmt: skip
        for call in calls:
            with self.begin():
                self.assertRaisesRegex(psycopg2.ProgrammingError, "transaction", call, self.raw)
                self.hide(INSERT)
        self.expect_rows(0, 0)

    def test_lookups_do_not_roll_back(self) -> None:
        calls: list[Callable[[Any], object]] = [
            lambda raw: extras.register_composite("session_order", raw), extras.HstoreAdapter.get_oids,
            extras.register_json, lambda raw: extras.register_range("pg_catalog.int4range", "R", raw),
            lambda raw: raw.tpc_recover(), lambda raw: raw.set_client_encoding(raw.encoding),
        ]  # fmt: skip
        for id, call in enumerate(calls):
            session = self.begin()
            call(self.raw)
            add(session, Order, id)
            session.commit()
        self.expect_rows(len(calls), 0)

    def test_reset_of_all_settings_is_no_commit(self) -> None:
        with contextlib.suppress(gavel.Heuristic), self.begin() as session:
            add(session, Order)
            send(session, "RESET ALL")
            self.assertIn("DECLARE", self.wire.take_words())
            self.assertRaises(gavel.Aborted, send, session, "COMMIT")
        self.expect_rows(0, 0)

    @skipIf(extensions.get_wait_callback(), "the library has neither COPY nor large objects then")
    def test_source_of_rows_can_use_another_database(self) -> None:
        class File(io.StringIO):
            def read(self, size: int | None = -1) -> str:
                if not self.tell():
                    add(session, Invoice)
                return super().read(size)

        session = self.begin()
        self.raw.cursor().copy_expert("COPY session_order (id) FROM STDIN", File("1\n"))
        self.raw.lobject().unlink()
        session.commit()
        self.expect_rows(1, 1)

    def test_lent_handle_keeps_the_guard_on_its_connection(self) -> None:
        for lend in attrgetter("pgconn_ptr"), methodcaller("get_native_connection"):
            with self.begin() as session:
                add(session, Order)
                self.assertNotIn("DECLARE", self.wire.take_words())
                self.assertTrue(lend(self.raw))
                self.assertIn("DECLARE", self.wire.take_words())
            with self.begin():
                self.assertIn("DECLARE", self.wire.take_words())
            self.engines[0].dispose()
            self.take_connection()


class Explicit(Implicit):
    arguments = {"connection_factory": gavel.psycopg2.Connection}  # noqa: RUF012

    def test_refusals_stay(self) -> None:
        self.assertRaises(TypeError, self.raw.cursor, cursor_factory=partial(extras.DictCursor))
        with self.engines[0].connect(), self.assertRaises(gavel.Aborted), self.client.transaction():
            self.assertRaises(gavel.Refused, self.raw.cursor(cursor_factory=extras.DictCursor).execute, "SELECT 1")


class Pooled(Implicit):
    dsn = os.environ["POOLED_A"]


class Plain(Shop):
    def test_engine_refuses_nothing_that_a_plain_connection_allows(self) -> None:
        self.connect("psycopg2")
        with self.engines[0].connect() as connection, self.client.transaction():
            raw: Any = connection.connection.driver_connection
            for factory in extras.DictCursor, partial(extras.DictCursor), partial(extensions.cursor):
                with raw, raw.cursor(cursor_factory=factory) as cursor:
                    cursor.execute("SELECT 1")
                    self.assertEqual(cursor.fetchone()[0], 1)

    def test_stray_commit_keeps_the_connection(self) -> None:
        self.connect("psycopg2")
        with self.engines[0].connect() as connection:
            raw: Any = connection.connection.driver_connection
        with self.assertRaises(gavel.Aborted), self.Session.begin() as session:
            add(session, Order)
            self.assertRaises(psycopg2.Error, raw.commit)
            add(session, Invoice)
        self.expect_rows(0, 0)
        self.assertEqual((raw.closed, raw.readonly), (0, None))

    def test_cursor_of_a_function_cannot_commit(self) -> None:
        self.connect("psycopg2")
        for base in extras.DictCursor, extensions.cursor:
            with self.engines[0].connect() as connection:
                raw: Any = connection.connection.driver_connection
            cursor = raw.cursor(cursor_factory=partial(base))
            with self.assertRaises(gavel.Error), self.Session.begin() as session:
                add(session, Order)
                self.assertRaises(psycopg2.Error, cursor.execute, "COMMIT; BEGIN")
            self.expect_rows(0, 0)

    def test_cursor_of_a_function_keeps_the_transaction_ordinary(self) -> None:
        wire = self.enterContext(Wire(A))
        self.connect("psycopg2", first=wire.dsn)
        with self.engines[0].connect() as connection:
            raw: Any = connection.connection.driver_connection
            raw.cursor(cursor_factory=partial(extras.DictCursor)).close()
        wire.take_words()
        with self.Session.begin() as session:
            add(session, Order)
        self.assertEqual(wire.take_words(), "BEGIN, SET INSERT, COMMIT")

    def test_own_factory_stays_and_keeps_the_guard(self) -> None:
        wire, factories = self.enterContext(Wire(A)), [extras.NamedTupleConnection]
        self.connect("psycopg2", first=wire.dsn)

        @event.listens_for(self.engines[0], "do_connect")
        def choose_factory(_: object, __: object, ___: object, arguments: dict[str, Any]) -> None:
            arguments["connection_factory"] = factories.pop() if factories else None

        for is_own in True, False:
            with self.engines[0].connect() as connection:
                self.assertEqual(
                    isinstance(connection.connection.driver_connection, extras.NamedTupleConnection), is_own
                )
            wire.take_words()
            with self.Session() as session:
                add(session, Order)
            self.assertEqual("DECLARE" in wire.take_words(), is_own)
            self.engines[0].dispose()
