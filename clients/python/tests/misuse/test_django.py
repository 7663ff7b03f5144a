"""Habits and mistakes of programs with Django."""

from __future__ import annotations

from banks import A, B, Banks
from django.db import connection, connections, transaction
from driver.djangos import ALIASES, Atomic

import gavel.django

BOTH = tuple(ALIASES.values())


def execute(alias: str, statement: str) -> None:
    with connections[alias].cursor() as cursor:
        cursor.execute(statement)


class TestDjango(Banks):
    def setUp(self) -> None:
        super().setUp()
        Atomic({"bank_a": A, "bank_b": B}).adopt_thread()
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

    def test_inner_block_cannot_add_a_database(self) -> None:
        with self.assertRaisesRegex(transaction.TransactionManagementError, "outermost"):
            with gavel.django.atomic(BOTH[0]), gavel.django.atomic(*BOTH):
                pass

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
        with self.assertRaises(gavel.Aborted), transaction.atomic(using=BOTH[0]), gavel.transaction("bank_a") as tx:
            tx.join("bank_a", connections[BOTH[0]])
            execute(BOTH[0], self.debit)
            transaction.set_rollback(True, using=BOTH[0])
        self.assertEqual(self.changes(), (0, 0))

    def test_mark_for_rollback_aborts_without_the_registration(self) -> None:
        with self.assertRaises(gavel.Aborted) as caught, gavel.django.atomic(*BOTH):
            transaction.set_rollback(True)
        self.assertIs(type(caught.exception), gavel.Aborted)

    def take_over(self) -> None:
        execute(BOTH[0], self.debit)
        with gavel.transaction("bank_a") as tx:
            tx.join("bank_a", connection)

    def test_join_commits_the_work_of_an_outer_block(self) -> None:
        with transaction.atomic():
            self.take_over()
            self.take_over()
        with transaction.atomic():
            execute(BOTH[0], self.debit)
            transaction.set_rollback(True)
        self.assertEqual(self.changes(), (-60, 0))

    def test_rollback_of_an_outer_block_reports_the_commit(self) -> None:
        with self.assertRaisesRegex(gavel.Committed, "committed at bank_a"), transaction.atomic():
            self.take_over()
            transaction.set_rollback(True)
        with self.assertLogs("gavel", "ERROR"), self.assertRaises(KeyError), transaction.atomic():
            self.take_over()
            raise KeyError
        self.assertEqual((self.changes(), connection.get_autocommit()), ((-60, 0), True))

    def test_join_does_not_commit_the_work_of_a_savepoint(self) -> None:
        with transaction.atomic(), transaction.atomic():
            execute(BOTH[0], self.debit)
            with self.assertRaisesRegex(ValueError, "outer block"), gavel.transaction("bank_a") as tx:
                tx.join("bank_a", connections[BOTH[0]])
            transaction.set_rollback(True)
        self.assertEqual(self.changes(), (0, 0))

    def test_wrong_forms_are_refused(self) -> None:
        async def view() -> None:
            pass

        with self.assertRaisesRegex(TypeError, "needs the aliases"), gavel.django.atomic():
            pass
        with self.assertRaisesRegex(TypeError, "coroutine"):
            gavel.django.atomic(view)
        with self.assertRaisesRegex(TypeError, "coroutine"):
            gavel.django.atomic(*BOTH)(view)
        with self.assertRaisesRegex(TypeError, "as a decorator"), gavel.django.atomic(*BOTH, retries=1):
            pass
