"""gavel.sqlalchemy.Session in the situations that plain SQLAlchemy does not have."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

from banks import B, url
from shop import MODELS, Invoice, Order, Shop
from sqlalchemy import create_engine, event, exc, insert, orm, select, text
from sqlalchemy.ext.asyncio import async_sessionmaker

import gavel
import gavel.sqlalchemy
import gavel.testing


def add_pair(session: Any, id: int = 1) -> None:
    session.add_all([Order(id=id), Invoice(id=id)])


def record_outcomes(session: orm.Session) -> list[str]:
    outcomes: list[str] = []
    event.listen(session, "after_commit", lambda _: outcomes.append("commit"))
    event.listen(session, "after_rollback", lambda _: outcomes.append("rollback"))
    return outcomes


class OwnTransactions(Shop):
    def test_failed_commit_leaves_nothing(self) -> None:
        self.connect()
        for model in MODELS:
            with self.Session() as session:
                add_pair(session)
                session.add_all([model(id=2, code=1), model(id=3, code=1)])
                self.assertRaises(exc.IntegrityError, session.commit)
                self.assertRaises(exc.PendingRollbackError, session.commit)
                session.invalidate()
        self.expect_rows(0, 0)

    def test_ignored_error_and_stray_commit_fail_the_commit(self) -> None:
        self.connect()
        for is_stray in False, True:
            with self.Session() as session:
                add_pair(session)
                session.flush()
                connection = session.connection({"mapper": Order})
                with self.assertRaises((exc.DataError, gavel.Aborted)):
                    connection.commit() if is_stray else connection.exec_driver_sql("SELECT 1 / 0")
                self.assertRaises(gavel.Aborted, session.commit)
        self.expect_rows(0, 0)

    def test_one_database_needs_no_coordinator_and_has_no_timeout(self) -> None:
        self.connect()
        with mock.patch.object(self.client._service, "begin", side_effect=AssertionError):
            with self.Session(timeout=1e-6) as session, session.begin():
                session.add(Order(id=1))
        self.expect_rows(1, 0)

    def test_session_recovers_from_a_timeout_within_a_savepoint(self) -> None:
        self.connect()
        with self.Session(timeout=1) as session:
            with self.assertRaises(exc.OperationalError):
                session.begin_nested()
                add_pair(session)
                session.flush()
                session.connection({"mapper": Order}).exec_driver_sql("SELECT pg_sleep(600)")
            session.rollback()
            session.add(Order(id=1))
            session.commit()
        self.expect_rows(1, 0)

    def test_unknown_outcome_runs_no_listener(self) -> None:
        self.connect()
        commit = self.client._service.commit

        def lose_response(*args: Any) -> None:
            commit(*args)
            raise gavel.InDoubt("lost")

        with mock.patch.object(self.client._service, "commit", lose_response), self.Session() as session:
            outcomes = record_outcomes(session)
            with self.assertRaises(gavel.InDoubt), session.begin():
                add_pair(session)
            session.rollback()
        self.assertEqual(outcomes, [])
        self.expect_rows(1, 1)

    def test_transaction_must_begin_under_its_named_lock(self) -> None:
        self.connect()
        with self.Session() as session:
            session.get(Order, 1)
            with self.client.lock("sessions", ttl=300):
                add_pair(session)
                self.assertRaisesRegex(gavel.Refused, "named lock", session.commit)
                session.rollback()
                add_pair(session)
                session.commit()
        self.expect_rows(1, 1)

    def test_dropped_session_returns_its_connections(self) -> None:
        self.connect(pool_size=1, max_overflow=0)
        session = self.Session()
        add_pair(session)
        session.flush()
        del session
        gc.collect()
        with self.Session.begin() as session:
            add_pair(session)
        self.expect_rows(1, 1)

    def test_session_connects_again_after_a_pool_timeout(self) -> None:
        self.connect(pool_size=1, max_overflow=0, pool_timeout=0.01)
        with self.Session.begin() as session:
            with self.engines[0].connect():
                self.assertRaises(exc.TimeoutError, session.get, Order, 1)
            add_pair(session)
        self.expect_rows(1, 1)

    def test_opposite_orders_do_not_deadlock_the_pools(self) -> None:
        self.connect(pool_size=2, max_overflow=0, pool_timeout=300)
        start = threading.Barrier(12)

        def work(id: int) -> None:
            start.wait()
            with self.Session(timeout=300) as session, session.begin():
                for model in MODELS[:: 1 if id % 2 else -1]:
                    session.execute(insert(model).values(id=id))

        with ThreadPoolExecutor(12) as threads:
            list(threads.map(work, range(24)))
        self.expect_rows(24, 24)

    def test_unregistered_engine_works_alone_or_with_autocommit(self) -> None:
        self.connect()
        other = create_engine(url(B, "psycopg"))
        self.addCleanup(other.dispose)
        with self.Session(binds={**self.binds, Invoice: other}) as session:
            for first, second in MODELS, MODELS[::-1]:
                session.execute(insert(first).values(id=1))
                self.assertRaisesRegex(gavel.Refused, "register", session.get, second, 1)
                self.assertRaises(gavel.Error, session.commit)
                session.rollback()
            session.add(Invoice(id=1))
            session.commit()
        replica = other.execution_options(isolation_level="AUTOCOMMIT")
        with self.Session(binds={**self.binds, Invoice: replica}) as session, session.begin():
            session.add(Order(id=session.get_one(Invoice, 1).id))
        self.expect_rows(1, 1)

    def test_execution_options_apply_or_are_refused(self) -> None:
        self.connect()
        with self.Session() as session:
            connection = session.connection({"mapper": Order}, execution_options={"isolation_level": "SERIALIZABLE"})
            self.assertEqual(connection.scalar(text("SHOW transaction_isolation")), "serializable")
            tenant = self.engines[0].execution_options(schema_translate_map={None: "tenant"})
            self.assertRaisesRegex(gavel.Refused, "execution options", session.connection, {"bind": tenant})

    def test_streamed_query_loads_relationships(self) -> None:
        self.connect()
        with self.Session.begin() as session:
            session.add(Order(id=1, code=1))
            query = select(Order).options(orm.selectinload(Order.twins)).execution_options(yield_per=1)
            self.assertEqual([len(order.twins) for order in session.scalars(query)], [1])

    def test_rollback_fixtures_undo_commits(self) -> None:
        self.connect()
        with gavel.testing.rollback(self.client), self.Session() as observer:
            self.assertIsNone(observer.get(Order, 1))
            with self.Session.begin() as session:
                add_pair(session, 1)
            with self.client.transaction(), self.Session.begin() as session:
                add_pair(session, 2)
            with self.assertRaises(exc.IntegrityError), self.Session.begin() as session:
                add_pair(session, 2)
            self.assertEqual(observer.query(Invoice).count(), 2)
        with self.engines[0].connect() as a, self.engines[1].connect() as b:
            a.begin(), b.begin()
            with self.Session(binds={Order: a, Invoice: b}, join_transaction_mode="create_savepoint") as session:
                add_pair(session)
                session.commit()
        self.expect_rows(0, 0)

    def test_cancelled_and_dropped_sessions_for_asyncio_roll_back(self) -> None:
        self.connect("asyncpg", pool_size=1, max_overflow=0)
        create = async_sessionmaker(sync_session_class=gavel.sqlalchemy.Session, binds=dict(zip(MODELS, self.engines)))

        async def wait_in_statement() -> None:
            async with create.begin() as session:
                add_pair(session)
                await session.flush()
                await asyncio.wait_for(session.execute(select(Order.id, text("pg_sleep(600)"))), 0.05)

        async def main() -> None:
            with self.assertRaises(asyncio.TimeoutError):
                await wait_in_statement()
            await create().execute(insert(Order).values(id=1))
            gc.collect()
            async with self.client.transaction(), create.begin() as session:
                add_pair(session)
                await session.flush()
                self.assertEqual(await (await self.client.join("bank_a")).scalar(select(Order.id)), 1)
            self.expect_rows(1, 1)
            for engine in self.engines:
                await engine.dispose()

        asyncio.run(main())


class Blocks(Shop):
    def setUp(self) -> None:
        super().setUp()
        self.connect(pool_size=1, max_overflow=0)
        self.session = self.enterContext(self.Session())

    def test_sessions_share_the_outcome_of_the_block(self) -> None:
        for outcome in "rollback", "commit":
            with contextlib.suppress(KeyError), self.client.transaction():
                self.client.join("bank_a").execute(insert(Order).values(id=0))
                for id in 1, 2:
                    with self.Session() as session:
                        outcomes = record_outcomes(session)
                        add_pair(session, id)
                        session.commit()
                        self.assertEqual(session.query(Order).count(), id + 1)
                self.assertEqual(outcomes, [])
                if outcome == "rollback":
                    raise KeyError
            self.assertEqual(outcomes, [outcome])
        self.expect_rows(3, 2)

    def test_discarded_work_fails_the_block(self) -> None:
        session, write = self.session, insert(Order).values(id=2)
        for statement in None, write, select(write.returning(Order.id).cte()), text("DELETE FROM session_order"):
            with self.subTest(str(statement)), self.assertRaises(gavel.Aborted), self.client.transaction():
                add_pair(session)
                session.commit()
                if statement is None:
                    session.rollback()
                else:
                    session.execute(statement, bind_arguments={"mapper": Order})
                    session.close()
        self.expect_rows(0, 0)

    def test_savepoint_cannot_undo_another_session(self) -> None:
        with self.assertRaisesRegex(gavel.Aborted, "another session"), self.client.transaction():
            savepoint = self.session.begin_nested()
            self.session.get(Order, 1)
            with self.Session.begin() as other:
                add_pair(other)
            savepoint.rollback()
        self.expect_rows(0, 0)

    def test_retry_inserts_the_same_objects(self) -> None:
        rows, conflicts = [Order(id=1, code=7), Invoice(id=1)], ["SELECT 1", "SELECT refuse('40001')"]

        def work(tx: gavel.Transaction) -> None:
            self.session.add_all(rows)
            self.session.commit()
            tx.join("bank_a").exec_driver_sql(conflicts.pop())

        self.client.run(work)
        self.expect_rows(1, 1)
        self.assertEqual(rows[0].code, 7)

    def test_transaction_from_before_the_block_is_refused(self) -> None:
        session, order = self.session, Order(id=1)
        session.add(order)
        session.flush()
        uses: list[Any] = [session.commit, lambda: session.get(Order, 2), lambda: add_pair(session, 2)]
        for use in *uses, lambda: setattr(order, "code", 1):
            with self.assertRaisesRegex(gavel.Refused, "began outside"), self.client.transaction():
                use()
        session.commit()
        with self.client.transaction():
            order.code = 2
        self.expect_rows(1, 0)
        self.assertEqual(order.code, 2)

    def test_detached_session_commits_separately(self) -> None:
        with self.assertRaises(KeyError), self.client.transaction():
            with gavel.detached(), self.Session.begin() as session:
                add_pair(session)
            raise KeyError
        self.expect_rows(1, 1)
