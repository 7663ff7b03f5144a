"""Work that a session or a failed attempt discards within a block."""

from __future__ import annotations

import asyncio
from typing import Any

from shop import Invoice, Order, Shop, clear_tables, read_rows, run_in_greenlet
from sqlalchemy import func, literal_column, orm, select, text, util
from sqlalchemy.ext.asyncio import AsyncSession

import gavel
import gavel.sqlalchemy


class Counted:
    """A query for this class writes, although the query shows no function."""


_one = select(literal_column("1").label("id")).subquery()
orm.registry().map_imperatively(
    Counted, _one, primary_key=[_one.c.id], properties={"added": orm.column_property(func.add_order(9))}
)

WRITES: list[Any] = [
    select(func.add_order(9)),
    select(literal_column("add_order(9)")),
    select(func.count()).select_from(func.add_order(9).table_valued()),
    select(Counted),
    text("SELECT id FROM session_added"),
    text("SELECT add_order(9)"),
    text("SELECT add_order(9) AS id").columns(Order.id),
    text("WITH added AS (INSERT INTO session_order VALUES (9)) SELECT 1"),
    text("SELECT pg_notify('orders', '')"),
    select(func.pg_notify("orders", "")),
]
READS: list[Any] = [
    select(func.abs(Order.id)).with_for_update(),
    text("WITH ids AS (SELECT id FROM session_order) SELECT count(*) FROM ids"),
    text("-- report\n/* all */ (SELECT 1)"),
]


class Discarded(Shop):
    def test_close_fails_the_block_after_a_query_that_writes(self) -> None:
        self.connect()
        for statement in WRITES:
            with self.subTest(str(statement)), self.assertRaisesRegex(gavel.Aborted, "closed"):
                with self.client.transaction(), self.Session(bind=self.engines[0]) as session:
                    session.execute(statement)
        self.expect_rows(0, 0)

    def test_reader_closes_while_other_code_writes(self) -> None:
        for first, driver in (0, "psycopg"), (10, "psycopg2"):
            self.connect(driver)
            with self.client.transaction() as tx, self.Session(bind=self.engines[0]) as session:
                session.execute(text("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ"))
                for id, statement in enumerate(READS, first):
                    session.execute(statement).all()
                    tx.join("bank_a").execute(select(func.add_order(id)))
        self.expect_rows(2 * len(READS), 0)

    def test_session_of_a_read_only_block_closes_after_any_call(self) -> None:
        self.connect()
        report = self.client.transaction("bank_a", global_isolation="repeatable read", read_only=True)
        with report, self.Session(bind=self.engines[0]) as session:
            orders = session.connection().execute(select(Order.id)).all()
        self.assertEqual(orders, [])

    def test_stream_counts_only_its_own_writes(self) -> None:
        late_write = text("SELECT CASE WHEN i = 9 THEN add_order(i) END AS id FROM generate_series(1, 9) i")

        def stream(statement: Any) -> None:
            with self.Session.begin() as writer:  # Otherwise the planner's lock on the table would reveal the write.
                writer.add(Order(id=1))
            with self.Session(bind=self.binds[Order]) as reader:
                for id, _ in enumerate(reader.execute(statement, execution_options={"yield_per": 2}), 10):
                    with self.Session.begin() as writer:
                        writer.add(Order(id=id))

        async def stream_async(statement: Any) -> None:
            async with self.client.transaction():
                await util.greenlet_spawn(stream, statement)

        def run(statement: Any) -> None:
            if self.binds[Order].dialect.is_async:
                util.await_only(stream_async(statement))
            else:
                self.client.run(lambda _: stream(statement))

        def check() -> None:
            for statement in late_write, select(Order.id).from_statement(late_write):
                with self.assertRaisesRegex(gavel.Aborted, "closed"):
                    run(statement)
            run(select(func.generate_series(1, 5)))
            self.expect_rows(6, 0)
            self.binds[Order].dispose()

        for driver in "psycopg", "psycopg2", "asyncpg":
            with self.subTest(driver):
                clear_tables()
                self.connect(driver)
                run_in_greenlet(check) if driver == "asyncpg" else check()

    def test_query_that_writes_needs_a_commit_with_asyncio(self) -> None:
        self.connect("asyncpg")

        async def write(*, commits: bool) -> None:
            session = AsyncSession(self.engines[0], sync_session_class=gavel.sqlalchemy.Session)
            async with self.client.transaction(), session:
                await session.execute(WRITES[0])
                if commits:
                    await session.commit()
                await session.execute(READS[0])

        async def main() -> None:
            with self.assertRaisesRegex(gavel.Aborted, "closed"):
                await write(commits=False)
            await write(commits=True)
            await self.engines[0].dispose()

        asyncio.run(main())
        self.expect_rows(1, 0)

    def test_retry_repeats_the_changes_of_a_closed_session(self) -> None:
        self.connect()
        self.Session.configure(expire_on_commit=False)
        paid, counted, deleted = rows = [Order(id=id, code=10 * id) for id in (1, 2, 3)]
        with self.Session.begin() as session:
            session.add_all(rows)
        conflicts = ["SELECT 1", "SELECT refuse('40001')"]

        def work(tx: gavel.Transaction) -> None:
            with self.Session.begin() as session:
                session.add_all([*rows, Invoice(id=1)])
                paid.code, counted.code = 7, (counted.code or 0) + 1
                session.delete(deleted)
            tx.join("bank_a").exec_driver_sql(conflicts.pop())

        self.client.run(work)
        self.assertEqual(read_rows(), [[(1, 7), (2, 21)], [(1, None)]])
