"""Behaviour that is the same with a coordinator, in a TestCase and in a TransactionTestCase."""

import contextvars
import itertools
from concurrent.futures import ThreadPoolExecutor
from operator import methodcaller
from typing import Any

from asgiref.sync import async_to_sync
from django.db import IntegrityError, connections, transaction
from django.test import SimpleTestCase

import gavel
from gavel.django import atomic

from .apps import client
from .models import Invoice, Order, count_both, create_both


class Blocks(SimpleTestCase):
    databases = "__all__"

    def test_cache_sees_commit_and_rollback(self) -> None:
        self.assertEqual(count_both(), (0, 0))
        atomic(create_both)()
        with self.assertRaises(KeyError), atomic():
            create_both()
            self.assertEqual(count_both(), (2, 2))
            raise KeyError
        self.assertEqual(count_both(), (1, 1))

    def test_deferred_constraint_has_both_classes(self) -> None:
        with self.assertRaises(IntegrityError) as caught, atomic(durable=True):
            Order.objects.create()
            Invoice.objects.create(replaces_id=-1)
        self.assertIsInstance(caught.exception, gavel.Aborted)
        self.assertEqual(count_both(), (0, 0))

    def test_router_cannot_leave_the_transaction(self) -> None:
        with self.assertRaisesRegex(gavel.Refused, r"atomic\('billing'\)"):
            # As after any failed save(), a TestCase can only continue from a savepoint.
            with transaction.atomic("billing"), atomic(using="default"):
                create_both()
        self.assertEqual(count_both(), (0, 0))

    def test_older_cursor_joins(self) -> None:
        with connections["billing"].cursor() as cursor, atomic():
            cursor.execute("INSERT INTO project_invoice DEFAULT VALUES")
        self.assertEqual(count_both(), (0, 1))

    def test_copy_cannot_leave_the_transaction(self) -> None:
        with self.assertRaises(gavel.Refused), atomic("default"), connections["billing"].cursor() as cursor:
            with cursor.copy("COPY project_invoice (id) FROM STDIN") as copy:
                copy.write_row([1])

    def test_inner_block_undoes_a_database_that_joined_later(self) -> None:
        with atomic("default"):
            Order.objects.create()
            with self.assertRaises(KeyError), atomic("default"):
                atomic(create_both)()
                raise KeyError
        self.assertEqual(count_both(), (1, 0))

    def test_mark_for_rollback_undoes_an_inner_block_everywhere(self) -> None:
        with atomic():
            with atomic():
                create_both()
                transaction.set_rollback(True)
            create_both()
        self.assertEqual(count_both(), (1, 1))

    def test_work_after_a_rollback_is_refused(self) -> None:
        with self.assertRaisesRegex(gavel.Refused, "has ended"), atomic() as tx:
            Order.objects.create()
            tx.rollback()
            connections["billing"].cursor().execute("INSERT INTO project_invoice DEFAULT VALUES")
        self.assertEqual(count_both(), (0, 0))

    def test_savepoint_of_django_cannot_undo_half_of_a_block(self) -> None:
        with self.assertRaisesRegex(gavel.Aborted, "only a part"), atomic(), transaction.atomic():
            atomic(create_both)()
            transaction.set_rollback(True)
        self.assertEqual(count_both(), (0, 0))

    def test_savepoint_of_django_sees_writes_of_any_statement(self) -> None:
        def copy_row(cursor: Any) -> None:
            with cursor.copy("COPY project_invoice (replaces_id) FROM STDIN") as copy:
                copy.write_row([None])

        connections["billing"].cursor().execute(
            "CREATE OR REPLACE FUNCTION f() RETURNS void LANGUAGE sql AS 'INSERT INTO project_invoice DEFAULT VALUES'"
        )
        writes = {"select": methodcaller("execute", "SELECT f()"), "callproc": methodcaller("callproc", "f")}
        writes["catalog"] = methodcaller("execute", "CREATE OR REPLACE FUNCTION g() RETURNS int RETURN 1")
        connections["billing"].cursor().execute(
            "CREATE OR REPLACE FUNCTION h() RETURNS void LANGUAGE sql AS 'CREATE FUNCTION i() RETURNS int RETURN 1'"
        )
        writes["catalog by select"] = methodcaller("execute", "SELECT h()")
        for name, undone, has_written in itertools.product([*writes, "copy"], ["default", "billing"], [False, True]):
            with self.subTest(name, undone=undone, has_written=has_written):
                with self.assertRaisesRegex(gavel.Aborted, "only a part"), atomic():
                    if has_written:
                        create_both()
                    with transaction.atomic(undone):
                        with atomic(), connections["billing"].cursor() as cursor:
                            Order.objects.create()
                            writes.get(name, copy_row)(cursor)
                        transaction.set_rollback(True, undone)
        self.assertEqual(count_both(), (0, 0))

    def test_savepoint_of_django_ignores_reads_and_undone_writes(self) -> None:
        with atomic():
            create_both()
            with transaction.atomic():
                with atomic():
                    Order.objects.create()
                    with self.assertRaises(IntegrityError), transaction.atomic("billing"):
                        Invoice.objects.create(id=Invoice.objects.create().id)
                    Invoice.objects.select_for_update().get()
                    connections["billing"].cursor().execute("/* a tag */ SELECT 1")
                transaction.set_rollback(True)
        self.assertEqual(count_both(), (1, 1))

    def test_savepoints_of_django_can_undo_a_whole_block(self) -> None:
        with atomic(), atomic():
            atomic(create_both)()
            with self.assertRaises(KeyError), transaction.atomic(), transaction.atomic("billing"):
                atomic(create_both)()
                raise KeyError
            with transaction.atomic():
                with atomic():
                    Invoice.objects.count()
                    Order.objects.create()
                transaction.set_rollback(True)
        self.assertEqual(count_both(), (1, 1))

    def test_positional_arguments_are_those_of_django(self) -> None:
        with atomic(None, True, True):
            create_both()
            with self.assertRaises(KeyError), atomic("default", False):
                raise KeyError
        self.assertEqual(count_both(), (0, 0))

    def test_separate_work_survives(self) -> None:
        with atomic("default"):
            with atomic("billing", separate=True):
                Invoice.objects.create()
            with gavel.detached():
                Invoice.objects.create()
            with self.assertRaisesRegex(transaction.TransactionManagementError, "second alias"):
                atomic(separate=True)(create_both)()
            transaction.set_rollback(True)
        self.assertEqual(count_both(), (0, 2))

    def test_block_of_django_cannot_be_outermost(self) -> None:
        with transaction.atomic(), self.assertRaisesRegex(transaction.TransactionManagementError, "outermost"):
            atomic(create_both)()

    def test_block_joins_a_transaction_of_the_client(self) -> None:
        with self.assertRaises(KeyError), client.transaction():
            self.assertIs(client.join("bank_a"), connections["default"])
            atomic(create_both)()
            raise KeyError
        self.assertEqual(count_both(), (0, 0))

    def test_thread_cannot_leave_the_transaction(self) -> None:
        for work in create_both, atomic(create_both):
            with ThreadPoolExecutor(1) as thread, self.assertRaises(gavel.Refused), atomic():
                try:
                    thread.submit(contextvars.copy_context().run, work).result()
                finally:
                    thread.submit(connections.close_all)
        self.assertEqual(count_both(), (0, 0))

    def test_request_is_one_transaction(self) -> None:
        for done, post in enumerate([self.client.post, async_to_sync(self.async_client.post)]):
            self.assertEqual(post("/invalid").status_code, 400)
            with self.assertRaises(IntegrityError):
                post("/dangling")
            self.assertEqual(count_both(), (done, done))
            self.assertEqual(post("/ok").status_code, 200)
        self.assertEqual(count_both(), (2, 2))

    def test_exempt_database_keeps_autocommit(self) -> None:
        self.assertEqual(self.client.post("/exempt/marked").status_code, 200)
        self.assertEqual(count_both(), (0, 1))
