"""The cached plans of the drivers that do not show a deallocation."""

from __future__ import annotations

import asyncio
import contextlib
import os
from itertools import product
from typing import Any

import asyncpg
import psycopg2
from banks import A, Banks, url
from sqlalchemy.ext.asyncio import create_async_engine

import gavel
import gavel.psycopg2

WARM_RUNS = 7
COUNT_USED = "SELECT count(*) FROM pg_prepared_statements WHERE from_sql AND generic_plans + custom_plans > 0"
SHOW_LEVEL = "SELECT current_setting('transaction_isolation')"
HIDDEN_LOSS = "DO $$BEGIN EXECUTE 'DEALLOCATE ALL'; END$$"
LEVEL = "repeatable read"


class TestPlans(Banks):
    client = gavel.connect(plain_commit=False)  # The tests need a PREPARE.

    def debit_with_psycopg2(self, connection: Any, query: str) -> Any:
        with self.client.transaction("bank_a") as tx, tx.join("bank_a", connection).cursor() as cursor:
            cursor.execute(self.debit.replace("-30", "-1"))
            cursor.execute(query)
            return cursor.fetchone()[0]

    def test_psycopg2_commits_after_a_deallocation(self) -> None:
        cases = list(product((None, gavel.psycopg2.Connection), (False, True), (False, True)))
        for factory, autocommit, is_within in cases:
            with contextlib.closing(psycopg2.connect(A, connection_factory=factory)) as connection:
                connection.set_session(isolation_level=LEVEL, autocommit=autocommit)
                counts = [self.debit_with_psycopg2(connection, COUNT_USED) for _ in range(WARM_RUNS)]
                self.assertEqual(counts[-1], 2)
                if not is_within:
                    connection.cursor().execute(HIDDEN_LOSS)
                    connection.commit()
                self.assertEqual(self.debit_with_psycopg2(connection, f"{HIDDEN_LOSS}; {SHOW_LEVEL}"), LEVEL)
                self.assertEqual(self.debit_with_psycopg2(connection, COUNT_USED), 0)
        self.assertEqual(self.changes(), (-len(cases) * (WARM_RUNS + 2), 0))

    def test_psycopg2_prepares_nothing_behind_a_pooler(self) -> None:
        with contextlib.closing(psycopg2.connect(os.environ["POOLED_A"])) as connection:
            for _ in range(WARM_RUNS):
                self.assertEqual(self.debit_with_psycopg2(connection, COUNT_USED), 0)

    def test_asyncpg_commits_after_a_deallocation(self) -> None:
        async def debit(connection: Any, more: str = "") -> None:
            async with self.client.transaction("bank_a") as tx:
                await (await tx.join("bank_a", connection)).execute(more + self.debit)

        async def run(*, is_within: bool) -> None:
            connection = await asyncpg.connect(A)
            for _ in range(WARM_RUNS):
                await debit(connection)
            self.assertEqual(await connection.fetchval(COUNT_USED), 2)
            if not is_within:
                await connection.execute("DISCARD ALL")
            await debit(connection, f"{HIDDEN_LOSS}; ")
            await debit(connection)
            await connection.close()

        for is_within in False, True:
            asyncio.run(run(is_within=is_within))
        self.assertEqual(self.changes(), (-60 * (WARM_RUNS + 2), 0))

    def test_check_is_cached_if_the_library_begins(self) -> None:
        async def run() -> None:
            engine = create_async_engine(url(A, "asyncpg"))
            async with engine.connect() as connection:
                for _ in range(WARM_RUNS):
                    async with self.client.transaction("bank_a") as tx:
                        await (await tx.join("bank_a", connection)).exec_driver_sql(self.debit)
                self.assertEqual((await connection.exec_driver_sql(COUNT_USED)).scalar(), 1)
            await engine.dispose()

        asyncio.run(run())
        self.assertEqual(self.changes(), (-30 * WARM_RUNS, 0))
