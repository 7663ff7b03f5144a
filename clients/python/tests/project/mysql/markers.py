"""Needs a coordinator, and databases that have opted in as delegates."""

import contextlib
from typing import Any

from django import db
from django.db import connection, connections, transaction
from django.test import TransactionTestCase

import gavel.django
from gavel.django._registration import get_client

from ..models import Order, count_both, create_both
from .tests import migrate


def run(*statements: str) -> Any:
    with connection.cursor() as cursor:
        for statement in statements:
            cursor.execute(statement)
        return cursor.fetchall()


class TestWithMarkers(TransactionTestCase):
    databases = frozenset({"default", "billing"})

    def setUp(self) -> None:
        transaction.atomic(Order.objects.count)()  # From now on, a block begins without a Committer.

    def test_lone_block_may_commit_implicitly(self) -> None:
        for path in "ordinary", "adopted", "first":
            if path == "first":
                get_client()._service.delegate_resources.clear()
            with self.assertRaises(KeyError), transaction.atomic():
                Order.objects.create()
                if path == "adopted":
                    connections["billing"].get_rollback()
                run("DROP TABLE IF EXISTS scratch")
                Order.objects.create()
                raise KeyError
            self.assertTrue(connection.connection.get_autocommit())
        self.assertEqual(count_both(), (3, 0))

    def test_pending_mode_applies_to_the_block(self) -> None:
        for is_new in False, True:
            if is_new:
                connection.close()
            run("SET TRANSACTION READ ONLY")
            self.assertRaises(db.OperationalError, transaction.atomic(Order.objects.create))
        self.assertEqual(count_both(), (0, 0))

    def test_savepoints_outlast_the_second_join(self) -> None:
        with transaction.atomic():
            with contextlib.suppress(KeyError), transaction.atomic():
                create_both()
                raise KeyError
            create_both()
        self.assertEqual(count_both(), (1, 1))
        self.assertEqual(run("SHOW SESSION STATUS LIKE 'Com_xa_start'")[0][1], "0")
        self.assertTrue(connection.connection.get_autocommit())

    def test_ddl_before_the_second_join_is_reported(self) -> None:
        with self.assertRaises(gavel.Heuristic), transaction.atomic():
            Order.objects.create()
            run("DROP TABLE IF EXISTS scratch")
            create_both()
        self.assertEqual(count_both(), (1, 0))

    def test_ddl_is_refused_after_the_second_join_and_in_own_blocks(self) -> None:
        for block, create in (transaction.atomic, create_both), (gavel.django.atomic, Order.objects.create):
            with self.assertRaisesRegex(gavel.Aborted, "commits implicitly"), block():
                create()
                run("DROP TABLE IF EXISTS scratch")
        self.assertEqual(count_both(), (0, 0))

    def test_block_after_a_lost_idle_connection_connects_again(self) -> None:
        self.assertRaises(db.Error, run, "KILL CONNECTION_ID()")
        with contextlib.suppress(db.OperationalError):
            transaction.atomic(Order.objects.count)()
        transaction.atomic(create_both)()
        self.assertEqual(count_both(), (1, 1))

    def test_migration_keeps_the_block_of_django(self) -> None:
        self.assertRaises(transaction.TransactionManagementError, migrate, create_both)
        self.assertEqual(count_both(), (0, 0))

    def test_definition_of_a_procedure_opens_no_transaction(self) -> None:
        run("DROP PROCEDURE IF EXISTS scratch", "CREATE PROCEDURE scratch() BEGIN DO 0; START TRANSACTION; DO 1; END")
        transaction.atomic(create_both)()
        self.assertEqual(count_both(), (1, 1))
