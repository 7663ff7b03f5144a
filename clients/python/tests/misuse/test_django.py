"""Habits and mistakes of programs with Django."""

from __future__ import annotations

from unittest import mock

from banks import A, B, Banks
from django.core.exceptions import ImproperlyConfigured
from django.db import connections, transaction
from driver.djangos import ALIASES, Atomic

import gavel.django

BOTH = tuple(ALIASES.values())


def execute(alias: str, statement: str) -> None:
    with connections[alias].cursor() as cursor:
        cursor.execute(statement)


class TestDjango(Banks):
    def setUp(self) -> None:
        super().setUp()
        library = Atomic({"bank_a": A, "bank_b": B})
        library.client = self.client = gavel.connect()
        library.adopt_thread()
        self.addCleanup(connections.close_all)

    def test_inner_block_cannot_add_global_isolation(self) -> None:
        with gavel.django.atomic(*BOTH), self.assertRaisesRegex(ValueError, "outermost block"):
            with gavel.django.atomic(*BOTH, global_isolation="read committed"):
                pass

    def test_inner_block_makes_savepoints(self) -> None:
        @gavel.django.atomic(*BOTH, retries=2)
        def transfer(fails: bool) -> None:
            execute(BOTH[0], self.debit)
            execute(BOTH[1], self.credit)
            transaction.on_commit(lambda: calls.append(fails))
            if fails:
                raise KeyError

        calls: list[bool] = []
        with gavel.django.atomic(*BOTH):
            transfer(False)
            with self.assertRaises(KeyError):
                transfer(True)
            self.assertEqual(calls, [])
        self.assertEqual((self.changes(), calls), ((-30, 30), [False]))

    def test_inner_block_adds_a_database(self) -> None:
        with self.assertRaises(KeyError), gavel.django.atomic(BOTH[0]):
            with gavel.django.atomic(*BOTH):
                execute(BOTH[1], self.credit)
            raise KeyError
        self.assertEqual(self.changes(), (0, 0))

    def test_callback_may_use_all_databases(self) -> None:
        with gavel.django.atomic(*BOTH):
            transaction.on_commit(lambda: execute(BOTH[1], self.credit), using=BOTH[0])
            transaction.on_commit(lambda: execute(BOTH[0], self.debit), using=BOTH[1])
        self.assertEqual(self.changes(), (-30, 30))

    def test_closed_connection_aborts(self) -> None:
        with self.assertRaises(gavel.Aborted), gavel.django.atomic(*BOTH):
            execute(BOTH[0], self.debit)
            connections[BOTH[1]].close()
        with gavel.django.atomic(*BOTH):
            execute(BOTH[1], self.credit)
        self.assertEqual(self.changes(), (0, 30))

    def test_mark_for_rollback_holds_on_a_joined_connection(self) -> None:
        with self.assertRaises(gavel.Aborted), self.client.transaction("bank_a") as tx:
            tx.join("bank_a", connections[BOTH[0]])
            execute(BOTH[0], self.debit)
            transaction.set_rollback(True, using=BOTH[0])
        self.assertEqual(self.changes(), (0, 0))

    def test_block_without_an_engine_or_a_registration_is_refused(self) -> None:
        with mock.patch("gavel.django._registration._find_client", return_value=None):
            self.assertRaisesRegex(ImproperlyConfigured, "ENGINE", gavel.django.atomic(*BOTH).__enter__)

    def test_wrong_forms_are_refused(self) -> None:
        async def view() -> None:
            pass

        with self.assertRaisesRegex(TypeError, "needs the aliases"), gavel.django.atomic(client=gavel.connect()):
            pass
        with self.assertRaisesRegex(TypeError, "coroutine"):
            gavel.django.atomic(view)
        with self.assertRaisesRegex(TypeError, "coroutine"):
            gavel.django.atomic(*BOTH)(view)
        with self.assertRaisesRegex(TypeError, "as a decorator"), gavel.django.atomic(*BOTH, retries=1):
            pass
