"""The prepare message of the drivers that return only its last result."""

from __future__ import annotations

import asyncio
import contextlib
from unittest import mock

import asyncpg
import psycopg2
from banks import A, Banks

import gavel
from gavel._postgres import branch_sql as sql

SAVED_CHECK = "SELECT coalesce(current_setting('gavel.check', true), '')"


class TestPrepare(Banks):
    client = gavel.connect(plain_commit=False)  # The tests need a PREPARE.

    def debit_with_psycopg2(self) -> None:
        with contextlib.closing(psycopg2.connect(A)) as connection, connection.cursor() as cursor:
            try:
                with self.client.transaction("bank_a") as tx:
                    tx.join("bank_a", connection).cursor().execute(self.debit)
            finally:
                cursor.execute(SAVED_CHECK)
                self.assertEqual(cursor.fetchone(), ("",))

    def debit_with_asyncpg(self) -> None:
        async def debit() -> None:
            connection = await asyncpg.connect(A)
            try:
                async with self.client.transaction("bank_a") as tx:
                    await (await tx.join("bank_a", connection)).execute(self.debit)
            finally:
                self.assertEqual(await connection.fetchval(SAVED_CHECK), "")
                await connection.close()

        asyncio.run(debit())

    def test_only_a_warning_of_prepare_rolls_back(self) -> None:
        triggers = "DO $$BEGIN FOR i IN 1..60 LOOP RAISE WARNING 'from a trigger'; END LOOP; END$$"
        for debit in self.debit_with_psycopg2, self.debit_with_asyncpg:
            with mock.patch.object(sql, "RUN_TRIGGERS", triggers):
                debit()
                # A second BEGIN warns without a context, as a cancelled wait for a standby does.
                with mock.patch.object(sql, "PREPARE", f"BEGIN; {sql.PREPARE}"):
                    self.assertRaisesRegex(gavel.Aborted, "a failover may lose it", debit)
        self.assertEqual(self.changes(), (-60, 0))

    def test_failed_prepare_leaves_no_setting(self) -> None:
        self.debit += "; NOTIFY jobs"
        for debit in self.debit_with_psycopg2, self.debit_with_asyncpg:
            self.assertRaisesRegex(gavel.Aborted, "cannot PREPARE", debit)
        self.assertEqual(self.changes(), (0, 0))
