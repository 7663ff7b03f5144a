"""A block at one database, and its adoption. It needs CACHE=off, and the runner of live.py."""

import contextlib
import itertools
import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from typing import Any
from unittest import mock, skipIf

from django.db import DataError, IntegrityError, OperationalError, connection, connections, transaction
from django.test import TransactionTestCase
from django.test.utils import CaptureQueriesContext
from psycopg2 import extensions, extras
from wire import Wire, trace_psycopg

import gavel.django
from gavel._libraries.find_driver import unwrap
from gavel.django._registration import get_client

from ..models import Invoice, Order, count_both, create_both
from .live import query, reconfigure

IS_PSYCOPG2 = os.environ.get("DRIVER") == "psycopg2"
needs_psycopg3 = skipIf(IS_PSYCOPG2, "it needs psycopg 3")
#: On psycopg2, the message of the first statement starts with a SET LOCAL.
BEGIN = "BEGIN, SET" if IS_PSYCOPG2 else "BEGIN,"
INSERT = "INSERT INTO project_order DEFAULT VALUES"


def call_in_thread(function: Callable[[], object]) -> None:
    with ThreadPoolExecutor(1) as thread:
        thread.submit(copy_context().run, function).result()


def enter_block() -> None:
    with get_client().transaction():
        pass


def publish() -> None:
    with gavel.django.atomic() as tx:
        tx.publish("bank_a", "ordinary", "text")


def commit_below_driver() -> None:
    raw = connection.cursor().connection
    raw.pgconn.exec_(b"COMMIT; BEGIN") if hasattr(raw, "pgconn") else raw.commit()


class TestOrdinary(TransactionTestCase):
    databases = frozenset({"default", "billing"})

    def open_wire(self, **settings: object) -> Wire:
        wire: Wire = self.enterContext(Wire(os.environ["BANK_A"]))
        self.enterContext(reconfigure("default", PORT=wire.port, **settings))
        count_both()
        wire.take_words()
        return wire

    def test_sends_only_the_statements_of_django(self) -> None:
        def view() -> None:
            Order.objects.get_or_create(id=-1)
            transaction.on_commit(callback)

        wire, callback = self.open_wire(), mock.Mock()
        with transaction.atomic():
            view()
        self.assertEqual(wire.take_words(), f"{BEGIN} SELECT, SAVEPOINT, INSERT, RELEASE, COMMIT")
        self.assertTrue(connection.connection.autocommit)
        self.client.handler.make_view_atomic(view)()
        with self.assertRaises(KeyError), transaction.atomic():
            query("default", "select 1")
            raise KeyError
        self.assertEqual(wire.take_words(), f"{BEGIN} SELECT, COMMIT, {BEGIN} select, ROLLBACK")
        self.assertEqual(callback.call_count, 2)

    def expect_no_guard(self, wire: Wire) -> None:
        with connection.cursor() as closed, connection.cursor() as held:
            held.execute("SELECT 1")
            closed.close()
            transaction.atomic(Order.objects.create)()
        self.assertEqual(wire.take_words(), f"SELECT, {BEGIN} INSERT, COMMIT")

    def test_held_cursor_adds_no_statement(self) -> None:
        self.expect_no_guard(self.open_wire())

    def test_debug_cursor_adds_no_statement(self) -> None:
        wire = self.open_wire()
        with CaptureQueriesContext(connection) as queries:
            self.expect_no_guard(wire)
        self.assertEqual([entry["sql"].split()[0] for entry in queries], ["SELECT", "BEGIN", "INSERT", "COMMIT"])

    @needs_psycopg3
    def test_tracer_adds_no_statement(self) -> None:
        with trace_psycopg() as start_span:
            self.expect_no_guard(self.open_wire())
        self.assertIn("INSERT", str(start_span.call_args_list))

    @needs_psycopg3
    def test_pooled_connection_is_guarded_only_after_lending(self) -> None:
        wire = self.open_wire(OPTIONS={"pool": {"min_size": 1}})
        self.addCleanup(connection.close_pool)
        self.expect_no_guard(wire)
        connection.close()
        connection.close_pool()
        connection.pool.open()
        with connection.pool.connection() as raw:
            self.assertTrue(raw.pgconn)
        transaction.atomic(Order.objects.create)()
        self.assertIn("DECLARE", wire.take_words())

    def test_each_adoption_survives_its_savepoint(self) -> None:
        ways: list[Callable[[], object]] = [
            Invoice.objects.create, enter_block, publish, connection.savepoint, lambda: call_in_thread(enter_block),
            lambda: self.assertTrue(connections["billing"].in_atomic_block),
            lambda: transaction.on_commit(self.fail, "billing"),
        ]  # fmt: skip
        for done, adopt in enumerate(ways, 1):
            with transaction.atomic():
                Order.objects.create()
                with self.assertRaises(KeyError), transaction.atomic(), transaction.atomic(savepoint=False):
                    Order.objects.create()
                    adopt()
                    raise KeyError
                self.assertEqual(query("default", "SELECT count(*) FROM pg_cursors WHERE is_holdable"), 1)
                Invoice.objects.create()
            self.assertEqual(count_both(), (done, done))

    def test_early_end_commits_nothing(self) -> None:
        ends: list[Callable[[Any], object]] = [
            lambda _: query("default", "SELECT 1; COMMIT AND CHAIN"), lambda raw: raw.commit(),
            lambda raw: raw.rollback(), lambda _: commit_below_driver(),
        ]  # fmt: skip
        for end in ends:
            with self.assertRaises(gavel.Error), transaction.atomic():
                Order.objects.create()
                with contextlib.suppress(gavel.Error):
                    end(connection.connection)
                Invoice.objects.create()
            self.assertEqual(count_both(), (0, 0))

    def test_kept_handle_cannot_commit(self) -> None:
        raw = connection.cursor().connection
        send = raw.pgconn.exec_ if hasattr(raw, "pgconn") else raw.cursor().execute
        with self.assertRaises(gavel.Error), transaction.atomic():
            Order.objects.create()
            send(b"COMMIT; BEGIN")
            Invoice.objects.create()
        self.assertEqual(count_both(), (0, 0))

    def test_driver_is_refused_before_its_database_has_joined(self) -> None:
        for alias in self.databases:
            raw = connections[alias].cursor().connection
            with self.assertRaisesRegex(gavel.Aborted, "before it joined"), transaction.atomic():
                raw.cursor().execute("INSERT INTO project_invoice DEFAULT VALUES")
            self.assertEqual(Invoice.objects.using(alias).count(), 0)

    def test_autocommit_of_the_driver_commits_nothing(self) -> None:
        for alias in self.databases:
            count_both()
            with self.subTest(alias), self.assertRaises(KeyError), transaction.atomic():
                connections[alias].connection.autocommit = True
                create_both()
                raise KeyError
            self.assertEqual(count_both(), (0, 0))
        with transaction.atomic():
            connection.connection.autocommit = True
            create_both()
        self.assertEqual(count_both(), (1, 1))

    def test_other_thread_and_late_task_are_refused(self) -> None:
        def create() -> None:
            with contextlib.closing(connections["billing"]):
                Invoice.objects.create()

        with self.assertRaises(gavel.Aborted), transaction.atomic():
            Order.objects.create()
            self.assertRaises(gavel.Refused, call_in_thread, create)
        with transaction.atomic():
            late = copy_context()
        self.assertRaises(gavel.Refused, late.run, create_both)
        self.assertEqual(count_both(), (0, 0))

    def kill_first_connection(self) -> None:
        pid = query("default", "SELECT pg_backend_pid()")
        with contextlib.closing(connection.Database.connect(os.environ["BANK_A"])) as other:
            other.cursor().execute("SELECT pg_terminate_backend(%s, 60000)", [pid])

    def test_lost_connection_has_the_class_of_django(self) -> None:
        for second in "connected", "closed", "joined":
            connections["billing"].close() if second == "closed" else count_both()
            with self.subTest(second), self.assertRaises(OperationalError) as outer, transaction.atomic():
                create_both() if second == "joined" else Order.objects.create()
                self.kill_first_connection()
                with self.assertRaises(Exception) as first:
                    (Order if second == "joined" else Invoice).objects.count()
                self.assertIsInstance(first.exception, OperationalError)
                with self.assertRaises(gavel.Aborted) as inner:
                    Invoice.objects.count()
                self.assertIsInstance(inner.exception, OperationalError)
            self.assertIsInstance(outer.exception, gavel.Aborted)
        self.assertEqual(count_both(), (0, 0))

    def test_closing_an_earlier_iterator_does_not_fail_a_block(self) -> None:
        create_both()
        enclosures: list[Any] = [transaction.atomic, contextlib.nullcontext]
        for enclose, used in itertools.product(enclosures, ("default", "billing")):
            with self.subTest(enclose=enclose.__name__, used=used):
                orders, invoices = count_both()
                with enclose():
                    rows = Invoice.objects.iterator(chunk_size=1)
                    next(rows)
                with transaction.atomic():
                    query(used, "SELECT 1")
                    rows.close()
                    create_both()
                self.assertEqual(count_both(), (orders + 1, invoices + 1))
                self.assertEqual(query("billing", "SELECT count(*) FROM pg_cursors WHERE name ~ 'django'"), 0)

    def test_inner_block_cannot_hide_a_lost_connection(self) -> None:
        for work in Order.objects.create, bool:
            with self.assertRaises(gavel.Aborted), transaction.atomic():
                Order.objects.create()
                with self.assertRaises(OperationalError), transaction.atomic():
                    self.kill_first_connection()
                    work()

    def test_failures_are_loud(self) -> None:
        def run(work: Callable[[], Any]) -> Any:
            with self.assertRaises(gavel.Error) as caught, transaction.atomic():
                Order.objects.create()
                work()
            return caught.exception

        wire = self.open_wire()
        self.assertIsInstance(
            run(lambda: self.assertRaises(DataError, query, "default", "SELECT 1 / 0")), gavel.Aborted
        )
        self.assertIsInstance(run(lambda: Invoice.objects.using("default").create(replaces_id=-1)), IntegrityError)
        self.assertEqual(count_both(), (0, 0))
        self.assertIsInstance(run(lambda: transaction.on_commit(lambda: 1 / 0)), gavel.Committed)
        wire.loses_commit = True
        self.assertIsInstance(run(lambda: transaction.on_commit(self.fail)), gavel.InDoubt)
        self.assertEqual(count_both(), (2, 0))


@skipIf(not IS_PSYCOPG2, "only psycopg2 has such cursors")
class TestHiddenCursor(TransactionTestCase):
    databases = frozenset({"default", "billing"})

    def setUp(self) -> None:
        count_both()
        self.raw, self.other = (unwrap(connections[alias].connection) for alias in ("default", "billing"))

    def hide(self, statement: str, raw: Any = None) -> None:
        cursor: Any = extras.DictCursor(raw or self.raw)
        cursor.execute(statement)

    def test_first_write_belongs_to_the_block(self) -> None:
        steps: list[Callable[[], object]] = [bool, Order.objects.count, Invoice.objects.count]
        for done, (step, depth) in enumerate(itertools.product(steps, (1, 2)), 1):
            for fails in True, False:
                with contextlib.suppress(KeyError), transaction.atomic():
                    with transaction.atomic() if depth == 2 else contextlib.nullcontext():
                        self.hide(INSERT)
                        step()
                    if fails:
                        raise KeyError
            self.assertEqual(count_both(), (done, 0))

    def test_inner_block_undoes_its_write_or_fails(self) -> None:
        def fail_inner_block() -> None:
            with self.assertRaises(KeyError), transaction.atomic():
                self.hide(INSERT)
                raise KeyError

        with self.assertRaisesRegex(gavel.Aborted, "before it joined"), transaction.atomic():
            fail_inner_block()
        self.setUp()
        with transaction.atomic():
            self.hide(INSERT)
            fail_inner_block()
        self.assertEqual(count_both(), (1, 0))

    def test_commit_is_heuristic(self) -> None:
        steps: list[Callable[[], object]] = [bool, Order.objects.create, Invoice.objects.create, lambda: 1 / 0]
        for done, (step, is_first) in enumerate(itertools.product(steps, (True, False)), 1):
            with self.assertRaises(gavel.Heuristic), transaction.atomic():
                if not is_first:
                    Order.objects.create()
                self.hide(f"{INSERT}; COMMIT" if is_first else "COMMIT; BEGIN")
                step()
            self.assertEqual(count_both(), (done, 0))
            self.setUp()

    def test_connection_cannot_commit_a_first_write(self) -> None:
        with self.assertRaises(gavel.Aborted), transaction.atomic(), self.raw:
            self.hide(INSERT)
        self.assertEqual(count_both(), (0, 0))

    def test_write_at_a_dormant_database_is_refused(self) -> None:
        for step in bool, Invoice.objects.create:
            with self.assertRaisesRegex(gavel.Aborted, "before it joined"), transaction.atomic():
                Order.objects.create()
                self.hide("INSERT INTO project_invoice DEFAULT VALUES", self.other)
                step()
            self.assertEqual(count_both(), (0, 0))
            self.setUp()
        transaction.atomic(Order.objects.create)()
        self.hide("SELECT 1", self.other)
        self.assertEqual(self.other.get_transaction_status(), extensions.TRANSACTION_STATUS_IDLE)
