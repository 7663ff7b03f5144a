"""Runs with a coordinator, and with Django's own test runner without one."""

import uuid
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from django import db
from django.core.management import call_command
from django.db import connection, connections, migrations, transaction
from django.db.migrations.state import ProjectState
from django.test import TestCase, TransactionTestCase

import gavel.django

from ..models import Invoice, Order, count_both, create_both


def migrate(function: Any, **options: Any) -> None:
    migration = migrations.Migration("test", "project")
    migration.operations = [migrations.RunPython(lambda *_: function(), **options)]
    with connection.schema_editor() as editor:
        migration.apply(ProjectState(), editor)


class TestWithRollback(TestCase):
    databases = frozenset({"default", "billing"})

    def test_block_is_a_savepoint_at_both_databases(self) -> None:
        with transaction.atomic():
            create_both()
        with self.assertRaises(db.IntegrityError), transaction.atomic():
            create_both()
            Invoice.objects.create(replaces_id=-1)
        self.assertEqual(count_both(), (1, 1))

    test_earlier_test_is_rolled_back = test_block_is_a_savepoint_at_both_databases


class TestWithCommits(TransactionTestCase):
    databases = frozenset({"default", "billing"})

    def test_caught_error_undoes_only_its_statement(self) -> None:
        with transaction.atomic():
            create_both()
            with self.assertRaises(db.IntegrityError):
                connection.cursor().execute("INSERT INTO project_order SELECT * FROM project_order")
            create_both()
        self.assertEqual(count_both(), (2, 2))

    def test_idempotency_key_commits_once(self) -> None:
        create = gavel.django.atomic(idempotency_key=uuid.uuid4().hex)(create_both)
        create()
        self.assertRaises(gavel.AlreadyCommitted, create)
        self.assertEqual(count_both(), (1, 1))

    def test_commands_run_their_ddl(self) -> None:
        create_both()
        call_command("createcachetable", "scratch")
        migrate(lambda: connection.cursor().execute("DROP TABLE scratch"))
        call_command("flush", interactive=False, verbosity=0)
        self.assertEqual(count_both(), (0, 1))

    def test_atomic_migration_refuses_a_second_database(self) -> None:
        with self.assertRaisesRegex(transaction.TransactionManagementError, "atomic=False"):
            migrate(create_both)
        self.assertEqual(count_both(), (0, 0))
        migrate(gavel.django.atomic(create_both), atomic=False)
        self.assertEqual(count_both(), (1, 1))

    def test_driver_call_before_the_join_is_refused(self) -> None:
        connections["billing"].ensure_connection()
        with self.assertRaisesRegex(gavel.Aborted, "before it joined"), transaction.atomic():
            Order.objects.create()
            connections["billing"].connection.query("INSERT INTO project_invoice () VALUES ()")
        self.assertEqual(count_both(), (0, 0))

    def test_unused_database_may_have_lost_its_connection(self) -> None:
        with self.assertRaises(db.Error):
            connections["billing"].cursor().execute("KILL CONNECTION_ID()")
        with transaction.atomic():
            Order.objects.create()
        connections["billing"].close()
        self.assertEqual(count_both(), (1, 0))

    def test_thread_connects_again_after_a_lost_connection(self) -> None:
        for done, alias in enumerate(self.databases, 1):
            with self.assertRaises(db.Error), transaction.atomic():
                create_both()
                connections[alias].cursor().execute("KILL CONNECTION_ID()")
            transaction.atomic(create_both)()
            self.assertEqual(count_both(), (done, done))

    def test_refused_cleanup_leaves_no_setting(self) -> None:
        with self.assertRaises(transaction.TransactionManagementError), transaction.atomic():
            connection.cursor().execute("SET foreign_key_checks = 0")
            try:
                Invoice.objects.create(replaces_id=-1)
            finally:
                connection.cursor().execute("SET foreign_key_checks = 1")
        with connection.cursor() as cursor:
            cursor.execute("SELECT @@foreign_key_checks")
            self.assertEqual(cursor.fetchone(), (1,))

    def test_refused_query_keeps_a_lock_from_before_the_block(self) -> None:
        with connection.cursor() as cursor:
            cursor.execute("DO GET_LOCK(DATABASE(), 0)")
        with self.assertRaises(transaction.TransactionManagementError), transaction.atomic():
            create_both()
            with self.assertRaises(db.IntegrityError):
                Invoice.objects.create(replaces_id=-1)
            count_both()
        with connection.cursor() as cursor:
            cursor.execute("SELECT RELEASE_LOCK(DATABASE())")
            self.assertEqual(cursor.fetchone(), (1,))

    def test_autocommit_of_the_driver_ends_with_the_block(self) -> None:
        for is_on in True, False:
            count_both()
            with self.assertRaises(KeyError), transaction.atomic():
                for alias in self.databases:
                    connections[alias].connection.autocommit(is_on)
                create_both()
                raise KeyError
            self.assertEqual(count_both(), (0, 0))
            self.assertTrue(all(connections[alias].connection.get_autocommit() for alias in self.databases))

    def test_database_connects_within_the_block(self) -> None:
        connections["billing"].close()
        with self.assertRaises(KeyError), transaction.atomic():
            create_both()
            raise KeyError
        self.assertEqual(count_both(), (0, 0))

    def test_first_block_of_a_thread_commits(self) -> None:
        def create() -> None:
            Order.objects.create()
            list(Invoice.objects.select_for_update(skip_locked=True))  # Django reads the server's version first.
            Invoice.objects.create()

        with ThreadPoolExecutor(1) as thread:
            created = thread.submit(transaction.atomic(create))
            thread.submit(connections.close_all).result()
        created.result()
        self.assertEqual(count_both(), (1, 1))
