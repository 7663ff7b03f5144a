"""Runs with a coordinator, in the databases that it knows. It needs --testrunner project.runner.Runner."""

import contextlib
import itertools
import os
import queue
import threading
import time
from operator import methodcaller
from unittest import mock

import psycopg
import requests
from cachalot.settings import cachalot_settings
from cachalot.signals import post_invalidation
from django.core.handlers.wsgi import WSGIHandler
from django.core.servers.basehttp import ThreadedWSGIServer, WSGIRequestHandler
from django.db import DatabaseError, connection, connections, transaction
from django.db.backends.signals import connection_created
from django.test import SimpleTestCase, TestCase, TransactionTestCase
from django.test.utils import CaptureQueriesContext

import gavel.requests
from gavel.django import atomic

from . import blocks
from .apps import client
from .models import Invoice, Order, count_both, create_both
from .urls import receipts

without_cache = mock.patch.object(cachalot_settings, "CACHALOT_UNCACHABLE_TABLES", {"project_order", "project_invoice"})


class TestWithoutTestMode(TestCase):
    def test_error_names_the_setting(self) -> None:
        with self.assertRaisesRegex(transaction.TransactionManagementError, "TEST_RUNNER"), atomic("default"):
            pass


class TestRegistration(SimpleTestCase):
    def test_connection_is_unchanged_until_its_alias_is_registered(self) -> None:
        tenant = connection.copy("tenant")
        connection_created.send(type(tenant), connection=tenant)
        self.assertEqual(tenant.execute_wrappers, [])
        connections["tenant"] = connection.copy("tenant")  # The first connection is as if of another thread.
        self.addCleanup(connections.__delitem__, "tenant")
        with mock.patch("gavel.django._registration._client"):
            for _ in range(2):
                gavel.django.register(gavel.connect(), "tenant")
        self.assertEqual(len(tenant.execute_wrappers), 1)

    def test_cursor_gets_all_arguments(self) -> None:
        database = connection.copy()
        create = database.create_cursor = mock.Mock()
        connection_created.send(type(database), connection=database)
        database.create_cursor("rows", scrollable=True)
        create.assert_called_once_with("rows", scrollable=True)


class TestWithCoordinator(blocks.Blocks, TransactionTestCase):
    def call(self, path: str) -> int:
        """Has this project serve one request, in another thread."""
        with ThreadedWSGIServer(("127.0.0.1", 0), WSGIRequestHandler) as server, requests.Session() as session:
            server.set_app(WSGIHandler())
            threading.Thread(target=server.handle_request, daemon=True).start()
            session.trust_env = False
            session.mount("http://", gavel.requests.Adapter())
            return session.post(f"http://127.0.0.1:{server.server_port}{path}").status_code

    def test_unused_database_does_not_prevent_a_plain_commit(self) -> None:
        with atomic() as tx, atomic(), transaction.atomic("billing"):
            Order.objects.create()
        self.assertEqual((tx.id, count_both()), ("", (1, 0)))
        with atomic() as tx:
            create_both()
        self.assertNotEqual(tx.id, "")

    def test_block_in_a_savepoint_can_lock_before_its_snapshot(self) -> None:
        with atomic("default", "billing", isolation="repeatable read"), transaction.atomic(), atomic():
            connections["billing"].cursor().execute("LOCK project_invoice IN SHARE MODE")
            with psycopg.connect(os.environ["BANK_B"]) as other:
                other.execute("INSERT INTO project_order DEFAULT VALUES")
            self.assertEqual(Order.objects.using("billing").count(), 1)

    def test_lock_before_a_block_is_no_write_of_that_block(self) -> None:
        reads = [methodcaller("execute", "SELECT FROM project_invoice FOR UPDATE"), methodcaller("callproc", "now")]
        levels: list[gavel.Isolation] = ["read committed", "repeatable read"]
        Invoice.objects.create()
        for read, level in itertools.product(reads, levels):
            with self.subTest(read, level=level), atomic(isolation=level), connections["billing"].cursor() as cursor:
                cursor.execute("LOCK project_invoice")
                with transaction.atomic():
                    with atomic():
                        read(cursor)
                        Order.objects.create()
                    transaction.set_rollback(True)
        self.assertEqual(count_both(), (0, 1))

    def test_message_makes_its_database_join(self) -> None:
        with atomic() as tx:
            tx.publish("bank_b", "orders", "1")
            transaction.set_rollback(True)

    def test_savepoint_of_django_cannot_undo_a_block_and_keep_its_message(self) -> None:
        with self.assertRaisesRegex(gavel.Aborted, "only a part"), atomic() as tx, transaction.atomic():
            with atomic():
                Order.objects.create()
                tx.publish("bank_b", "orders", "1")
            transaction.set_rollback(True)

    def test_transaction_of_another_client_refuses_statements(self) -> None:
        with self.assertRaisesRegex(gavel.Refused, "another client"), gavel.connect().transaction():
            create_both()
        with self.assertRaisesRegex(gavel.Refused, "another client"), atomic("default", client=gavel.connect()):
            create_both()
        self.assertEqual(count_both(), (0, 0))

    def test_hidden_statement_does_not_commit_alone(self) -> None:
        with self.assertRaisesRegex(gavel.Aborted, "client.join"), atomic():
            connection.connection.execute("INSERT INTO project_order DEFAULT VALUES")
        self.assertEqual(count_both(), (0, 0))

    def test_error_of_a_callback_never_looks_like_a_rollback(self) -> None:
        with self.assertRaises(ZeroDivisionError) as caught, atomic():
            transaction.on_commit(lambda: 1 / 0)
        self.assertIsInstance(caught.exception, gavel.Committed)
        with self.assertRaises(gavel.Committed) as caught, atomic():
            transaction.on_commit(lambda: Invoice.objects.create(replaces_id=-1))
        self.assertNotIsInstance(caught.exception, DatabaseError)

    @without_cache
    def test_savepoint_cannot_undo_a_call(self) -> None:
        with self.assertRaisesRegex(gavel.Aborted, "outside Django"), atomic():
            Order.objects.create()
            with contextlib.suppress(KeyError), atomic():
                self.call("/ok")
                raise KeyError
        self.assertEqual(count_both(), (0, 0))

    @without_cache
    def test_savepoint_of_django_cannot_undo_a_block_with_a_call(self) -> None:
        with self.assertRaisesRegex(gavel.Aborted, "only a part"), atomic(), transaction.atomic():
            with atomic():
                Order.objects.create()
                self.call("/ok")
            transaction.set_rollback(True)
        self.assertEqual(count_both(), (0, 0))

    def test_failed_call_keeps_the_exception_of_an_inner_block(self) -> None:
        with self.assertRaises(KeyError), atomic("default"), transaction.atomic():
            self.assertEqual(self.call("/invalid"), 400)
            raise KeyError

    @without_cache
    def test_callee_votes_no_for_incomplete_work(self) -> None:
        for path in "/marked", "/stream", "/dangling":
            with self.subTest(path), self.assertRaises(gavel.Aborted), atomic():
                self.assertEqual(self.call(path), 409)
        self.assertEqual(count_both(), (0, 0))

    @without_cache
    def test_callee_needs_no_other_middleware(self) -> None:
        with self.settings(MIDDLEWARE=["gavel.django.ServiceMiddleware"]), self.assertRaises(gavel.Aborted), atomic():
            self.call("/marked")
        self.assertEqual(count_both(), (0, 0))

    def test_callee_refuses_to_change_cached_tables(self) -> None:
        with self.assertRaisesRegex(gavel.Aborted, "project_order to CACHALOT_UNCACHABLE_TABLES"), atomic():
            self.call("/ok")
        self.assertEqual(count_both(), (0, 0))

    def test_cache_keeps_no_rows_from_before_a_late_commit(self) -> None:
        invalidations: queue.Queue[str] = queue.Queue()

        def record(sender: str, **_: object) -> None:
            if threading.current_thread() is not threading.main_thread():
                invalidations.put(sender)

        post_invalidation.connect(record)
        for done, outcome in enumerate([gavel.InDoubt("no answer"), ("bank_a", "bank_b")]):
            with mock.patch.object(client._service, "commit", side_effect=[outcome]) as delayed:
                with contextlib.suppress(gavel.InDoubt):
                    atomic(create_both)()
            for model in Order, Invoice:  # Each write replaces the timestamp of its table.
                model.objects.filter(pk=-1).update(id=-1)
            before = count_both()
            with self.assertNumQueries(1):
                Order.objects.count()
            client._service.commit(*delayed.call_args.args)
            self.assertEqual((before, count_both()), ((done, done), (done + 1, done + 1)))
            for _ in self.databases:
                self.assertTrue(invalidations.get(timeout=60))
        deadline = time.monotonic() + 60
        while not self.is_cached():
            self.assertLess(time.monotonic(), deadline, "the cache stays off")

    def is_cached(self) -> bool:
        with CaptureQueriesContext(connection) as queries:
            Order.objects.count()
        return not queries

    @without_cache
    def test_callback_of_a_callee_waits_for_the_commit(self) -> None:
        for is_rollback in True, False:
            with atomic():
                self.call("/receipt")
                transaction.set_rollback(is_rollback)
        self.assertEqual(receipts.get(timeout=60), (1, 1))
        self.assertTrue(receipts.empty())
