"""Runs with a coordinator, in the databases that it knows. It needs --testrunner project.runner.Runner."""

import contextlib
import itertools
import os
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock, skipIf

import django
import requests
from cachalot.api import cachalot_disabled
from cachalot.settings import cachalot_settings
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.core.handlers.wsgi import WSGIHandler
from django.core.servers.basehttp import ThreadedWSGIServer, WSGIRequestHandler
from django.db import DataError, OperationalError, connection, connections, transaction
from django.db.backends.signals import connection_created
from django.http import HttpResponse
from django.test import TestCase, TransactionTestCase
from django.utils.deprecation import MiddlewareMixin

import gavel.django
import gavel.requests
from gavel._scope import Scope, current_scope
from gavel._transport.service import TransactionService

from ..models import Invoice, Order, count_both, create_both
from ..urls import receipts
from . import blocks


def get_scope() -> Scope:
    scope = current_scope()
    assert scope
    return scope


def query(alias: str, sql: str) -> Any:
    with connections[alias].cursor() as cursor:
        cursor.execute(sql)
        return cursor.fetchone()[0]


@contextlib.contextmanager
def reconfigure(alias: str, **settings: object) -> Iterator[None]:
    connections[alias].close()
    with mock.patch.dict(connections.settings[alias], settings), contextlib.closing(connections[alias]):
        yield


class InDoubtMiddleware(MiddlewareMixin):
    def process_exception(self, _: object, error: Exception) -> Any:
        return HttpResponse(status=202) if isinstance(error, gavel.InDoubt) else None


class TestWithExistingDatabases(TestCase):
    databases = blocks.Blocks.databases

    def test_block_is_a_savepoint(self) -> None:
        for atomic in transaction.atomic, gavel.django.atomic:
            atomic(create_both)()
        self.assertEqual(count_both(), (2, 2))


class TestWithCoordinator(blocks.Blocks, TransactionTestCase):
    def test_second_database_starts_the_coordinator_and_the_timeout(self) -> None:
        with self.settings(GAVEL_TIMEOUT=600), transaction.atomic(), transaction.atomic():
            Invoice.objects.create()
            self.assertEqual(get_scope().id, "")
            self.assertTrue(query("billing", "SELECT current_setting('statement_timeout')::interval > '23h'"))
            Order.objects.create()
            self.assertNotEqual(get_scope().id, "")
            self.assertLessEqual(get_scope().deadline, time.monotonic() + 600)

    def test_unavailable_database_fails_only_its_statements(self) -> None:
        with reconfigure("billing", NAME="missing"), transaction.atomic():
            Order.objects.get_or_create(id=-1)
            with self.assertRaises(OperationalError), transaction.atomic():
                create_both()
        self.assertEqual(count_both(), (1, 0))

    def test_late_connection_keeps_blocks_and_callbacks(self) -> None:
        def set_name(connection: Any, **_: object) -> None:
            connection.cursor().execute("SET application_name = 'late'")

        callback = mock.Mock()
        connections["billing"].close()
        connection_created.connect(set_name)
        self.addCleanup(connection_created.disconnect, set_name)
        with transaction.atomic():
            transaction.on_commit(callback, "billing")
            with transaction.atomic():
                create_both()
                transaction.set_rollback(True)
            callback.assert_not_called()
        callback.assert_called_once()
        self.assertEqual((count_both(), query("billing", "SHOW application_name")), ((0, 0), "late"))

    def test_health_check_replaces_a_lost_connection(self) -> None:
        for alias in self.databases:
            (other,) = self.databases - {alias}
            with reconfigure(alias, CONN_HEALTH_CHECKS=True, CONN_MAX_AGE=None):
                for is_lost in False, True:
                    pid = query(alias, "SELECT pg_backend_pid()")
                    connections[alias].close_if_unusable_or_obsolete()
                    if is_lost:
                        self.assertTrue(query(other, f"SELECT pg_terminate_backend({pid}, 60000)"))
                    transaction.atomic(create_both)()
        self.assertEqual(count_both(), (4, 4))

    def test_thread_connects_again_after_a_lost_connection(self) -> None:
        for done, (lost, other) in enumerate(itertools.permutations(self.databases), 1):
            with self.assertRaises(OperationalError), transaction.atomic():
                create_both()
                query(other, f"SELECT pg_terminate_backend({query(lost, 'SELECT pg_backend_pid()')}, 60000)")
                create_both()
            transaction.atomic(create_both)()
            self.assertEqual(count_both(), (done, done))

    def test_closing_another_database_is_harmless_or_loud(self) -> None:
        with transaction.atomic():
            connections["billing"].close()
            create_both()
        with self.assertRaises(gavel.Aborted), transaction.atomic():
            create_both()
            connections["billing"].close()
        self.assertEqual(count_both(), (1, 1))

    def test_swallowed_error_of_raw_sql_is_loud(self) -> None:
        with self.assertRaises(gavel.Aborted), transaction.atomic():
            self.assertRaises(DataError, query, "billing", "SELECT 1 / 0")
            Order.objects.create()
        self.assertEqual(count_both(), (0, 0))

    def test_database_without_autocommit_stays_outside(self) -> None:
        with reconfigure("billing", AUTOCOMMIT=False):
            with transaction.atomic():
                transaction.atomic("billing")(create_both)()
                transaction.commit("billing")
                transaction.set_rollback(True)
        self.assertEqual(count_both(), (0, 1))

    def test_database_can_be_added_within_a_block(self) -> None:
        entry = {**connections.settings["billing"], "GAVEL_RESOURCE": "tenant"}
        with mock.patch.dict(connections.settings), mock.patch("gavel.django._registration._client", None):
            with mock.patch.object(type(self), "databases", {*self.databases, "tenant"}):
                with self.assertRaises(KeyError), transaction.atomic():
                    connections.settings["tenant"] = entry
                    self.addCleanup(connections["tenant"].close)
                    Invoice.objects.using("tenant").create()
                    raise KeyError
        self.assertEqual(count_both(), (0, 0))

    @contextlib.contextmanager
    def rename_billing(self, resource: str) -> Iterator[None]:
        with mock.patch.multiple("gavel.django._registration", _client=None, _last_checked=(None, [])):
            with reconfigure("billing", GAVEL_RESOURCE=resource):
                yield

    def check_databases(self) -> list[str]:
        return [str(found) for found in checks.run_checks(databases=self.databases) if "gavel." in found.id]

    def test_unknown_resource_names_its_setting(self) -> None:
        cure = r"(?s)has .*bank_b.*DATABASES\['billing'\]\['GAVEL_RESOURCE'\]"
        self.assertEqual(self.check_databases(), [])
        with self.rename_billing("billing"):
            for block in transaction.atomic(), gavel.django.atomic("default", "billing"):
                self.assertRaisesRegex(gavel.Error, cure, block(create_both))
            (warning,) = self.check_databases()
            self.assertRegex(warning, cure)
            self.assertNotIn("gavel.W002", [found.id for found in checks.run_checks()])
        self.assertEqual(count_both(), (0, 0))

    def test_check_is_silent_without_a_coordinator(self) -> None:
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            url = f"http://127.0.0.1:{closed.getsockname()[1]}"
            with mock.patch.dict(os.environ, GAVEL_URL=url), self.rename_billing("billing"):
                self.assertEqual(self.check_databases(), [])

    def test_copied_alias_is_named(self) -> None:
        cure = r"(?s)'default' and 'billing' are both .*Django's own ENGINE"
        with self.rename_billing("bank_a"):
            self.assertRaisesRegex(ImproperlyConfigured, cure, transaction.atomic(create_both))
            (error,) = self.check_databases()
            self.assertRegex(error, cure)

    def test_block_that_loads_the_backend_is_atomic(self) -> None:
        for ending in "raise", "dangle", "close", "commit":
            subprocess.run([sys.executable, "-m", "project.engine.first_block", ending], check=True)
        self.assertEqual(count_both(), (1, 1))

    def test_request_that_loads_the_backend_keeps_its_exemptions(self) -> None:
        subprocess.run([sys.executable, "-m", "project.engine.first_request"], check=True)
        self.assertEqual(count_both(), (0, 2))

    @mock.patch.object(cachalot_settings, "CACHALOT_UNCACHABLE_TABLES", {"project_order", "project_invoice"})
    def test_middleware_receives_an_unknown_outcome(self) -> None:
        commit = TransactionService.commit

        def lose_response(*args: Any) -> None:
            commit(*args)
            raise gavel.InDoubt("the response was lost")

        with self.settings(MIDDLEWARE=[f"{__name__}.InDoubtMiddleware"]):
            with mock.patch.object(TransactionService, "commit", lose_response):
                self.assertEqual(self.client.post("/order").status_code, 202)
        self.assertEqual(count_both(), (1, 1))

    def test_view_can_set_its_isolation_level(self) -> None:
        def view() -> None:
            for alias in self.databases:
                connections[alias].cursor().execute("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE")
                self.assertEqual(query(alias, "SHOW transaction_isolation"), "serializable")
            create_both()

        self.client.handler.make_view_atomic(view)()

    def test_iterators_work_around_and_within_blocks(self) -> None:
        Order.objects.bulk_create([Order(), Order()])
        with cachalot_disabled():
            for _ in Order.objects.iterator(chunk_size=1):
                with transaction.atomic():
                    create_both()
                    next(Invoice.objects.iterator(chunk_size=1))
        self.assertEqual(count_both(), (4, 2))

    def test_migration_covers_its_data_at_other_databases(self) -> None:
        with self.assertRaises(KeyError), connection.schema_editor() as editor:
            editor.delete_model(Order)
            Invoice.objects.create()
            raise KeyError
        self.assertEqual(count_both(), (0, 0))

    @skipIf(django.VERSION < (5, 1) or os.environ.get("DRIVER") == "psycopg2", "there is no pool")
    def test_more_threads_than_connections(self) -> None:
        def serve(i: int) -> None:
            try:
                with transaction.atomic():
                    create_both()
                    if i % 4 == 0:
                        connection.close()
            finally:
                connections.close_all()

        with contextlib.ExitStack() as stack:
            for alias in self.databases:
                stack.enter_context(reconfigure(alias, OPTIONS={"pool": {"min_size": 2, "max_size": 2}}))
                stack.callback(connections[alias].close_pool)
            list(stack.enter_context(ThreadPoolExecutor(12)).map(serve, range(24)))
        self.assertEqual(count_both(), (18, 18))

    @mock.patch.object(cachalot_settings, "CACHALOT_UNCACHABLE_TABLES", {"project_order", "project_invoice"})
    def test_block_covers_a_called_service(self) -> None:
        def call() -> None:
            with ThreadedWSGIServer(("127.0.0.1", 0), WSGIRequestHandler) as server, requests.Session() as session:
                server.set_app(WSGIHandler())
                threading.Thread(target=server.handle_request, daemon=True).start()
                session.trust_env = False
                session.mount("http://", gavel.requests.Adapter())
                session.post(f"http://127.0.0.1:{server.server_port}/receipt").raise_for_status()

        with self.settings(MIDDLEWARE=["gavel.django.ServiceMiddleware"]):
            with self.assertRaisesRegex(gavel.Aborted, "outside Django"), transaction.atomic():
                savepoint = connection.savepoint()
                call()
                transaction.savepoint_rollback(savepoint)
            transaction.atomic(call)()
        self.assertEqual(receipts.get(timeout=60), (1, 1))
