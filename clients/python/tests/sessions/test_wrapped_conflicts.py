"""Conflicts that the application turns into its own exceptions."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Any

from shop import Invoice, Shop, clear_tables
from sqlalchemy import exc, func, insert, select

import gavel


def raise_with_cause(tx: gavel.Transaction, code: str = "40001") -> None:
    try:
        with tx.join("bank_a").begin_nested():
            tx.join("bank_a").execute(select(func.refuse(code)))
    except exc.DBAPIError as error:
        raise LookupError from error


def raise_without_cause(tx: gavel.Transaction) -> None:
    try:
        tx.join("bank_a").execute(select(func.refuse("40P01")))
    except exc.DBAPIError:
        raise LookupError from None


def raise_later(tx: gavel.Transaction) -> None:
    with contextlib.suppress(exc.DBAPIError):
        tx.join("bank_a").execute(select(func.refuse("40001")))
    raise LookupError


class WrappedConflicts(Shop):
    def count_attempts(self, fail: Any, expected: type[Exception] = LookupError) -> int:
        attempts = []

        def work(tx: gavel.Transaction) -> None:
            attempts.append(tx.join("bank_b").execute(insert(Invoice).values(id=1)))
            fail(tx)

        clear_tables()
        with self.assertRaises(expected):
            self.client.run(work, retries=1)
        return len(attempts)

    def test_conflict_is_retried_and_keeps_its_exception(self) -> None:
        for driver in "psycopg", "psycopg2":
            self.connect(driver)
            for fail in raise_with_cause, raise_without_cause, raise_later:
                with self.subTest(driver=driver, form=fail.__name__):
                    self.assertEqual(self.count_attempts(fail), 2)

    def test_conflict_is_retried_with_asyncio(self) -> None:
        self.connect("asyncpg")
        statements = [insert(Invoice).values(id=1), select(func.refuse("40001"))]

        async def work(tx: gavel.AsyncTransaction) -> None:
            try:
                await (await tx.join("bank_b")).execute(statements.pop())
            except exc.DBAPIError as error:
                raise LookupError from error

        async def main() -> None:
            await self.client.run_async(work)
            await self.engines[1].dispose()

        asyncio.run(main())
        self.expect_rows(0, 1)

    def test_other_errors_are_final_also_in_the_handler_of_a_conflict(self) -> None:
        self.connect()
        try:
            self.client.run(raise_with_cause, retries=0)
        except LookupError as error:
            self.assertTrue(gavel.retryable(error))
            self.assertEqual(self.count_attempts(lambda tx: raise_with_cause(tx, "55P03")), 1)

    def test_work_that_may_have_committed_is_not_retried(self) -> None:
        def fail_in_doubt(tx: gavel.Transaction) -> None:
            with contextlib.suppress(LookupError):
                raise_later(tx)
            raise LookupError from gavel.InDoubt("a separate transaction may have committed")

        self.connect()
        self.assertEqual(self.count_attempts(fail_in_doubt), 1)
        with self.assertRaises(LookupError) as caught, self.client.transaction() as tx:
            tx.commit()
            self.client.run(raise_with_cause, retries=0, separate=True)
        self.assertFalse(gavel.retryable(caught.exception))
