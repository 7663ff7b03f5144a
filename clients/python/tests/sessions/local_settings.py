"""A local setting ends with its own transaction. Programs run without gavel, in a block, and in the test modes.

The table `note` has row-level security: see python_settings_test.go. SEEDS is the number of seeds for each driver.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import gc
import os
import random
import weakref
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from typing import Any
from unittest import mock

import asyncpg
import psycopg
import psycopg2.extensions
import psycopg2.pool
import psycopg_pool
from banks import A, url
from shop import Invoice, Order, Shop, clear_tables, read_rows, run_in_greenlet
from sqlalchemy import create_engine, event, exc, func, insert, orm, select, text, util
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from wire import Wire

import gavel
import gavel.sqlalchemy
import gavel.testing
from gavel._errors import sqlstate
from gavel._postgres import catalog

SEEDS = int(os.environ.get("SEEDS", "3"))
DRIVERS = "psycopg", "psycopg2", "asyncpg", "psycopg_async"
NOTES = "SELECT tenant FROM public.note ORDER BY 1"
COUNT = "SELECT count(*) FROM public.note"
STAFF, NORTH = "SET LOCAL app.staff = 'on'", "SET LOCAL app.tenant = 'north'"
STATE = f"""SELECT ({COUNT}), current_user::text, current_setting('search_path'), current_setting('lock_timeout'),
    current_setting('session_replication_role'), coalesce(current_setting('app.tenant', true), '')"""
ASSIGNMENTS = (
    STAFF, NORTH, "SET LOCAL app.tenant = 'it''s 100% \\ süd'", "SELECT set_config('app.tenant', 'south', true)",
    "SET LOCAL app.tenant TO DEFAULT", "SET LOCAL ROLE note_reader", "SET LOCAL ROLE NONE",
    """SET LOCAL search_path = "$user", "A, ""b", public""", "SET LOCAL search_path = ''",
    "SET LOCAL lock_timeout = 1500",
)  # fmt: skip


def with_each_driver(test: Callable[[Any], None]) -> Callable[[Any], None]:
    def run(self: Any, driver: str) -> None:
        clear_tables()
        self.connect(driver)
        self.driver, self.engine = driver, self.binds[Order]
        is_async = "async" in driver
        self.plain = create_async_engine(url(A, driver)).sync_engine if is_async else create_engine(url(A, driver))
        try:
            test(self)
        finally:
            for engine in self.plain, *self.binds.values():
                engine.dispose()

    @functools.wraps(test)
    def run_all(self: Any) -> None:
        for driver in DRIVERS:
            with self.subTest(driver):
                call = functools.partial(run, self, driver)
                run_in_greenlet(call) if "async" in driver else call()

    return run_all


def send(target: Any, *texts: str) -> Any:
    """Returns the rows of the last text."""
    for statement in texts:
        result = target.execute(text(statement))
    return [tuple(row) for row in result] if result.returns_rows else None


def count(target: Any) -> int:
    return int(send(target, COUNT)[0][0])


class Tenants(Shop):
    driver: str
    engine: Any
    plain: Any

    @contextlib.contextmanager
    def enter(self, block: Any) -> Iterator[Any]:
        if "async" not in self.driver:
            with block as result:
                yield result
            return
        with contextlib.ExitStack() as stack:
            result = util.await_only(block.__aenter__())
            stack.push(lambda *error: util.await_only(block.__aexit__(*error)))
            yield result

    def open_block(self, **options: Any) -> Any:
        return self.enter(self.client.transaction(**options))

    def open_fixture(self) -> Any:
        return self.enter(
            (gavel.testing.rollback_async if "async" in self.driver else gavel.testing.rollback)(self.client)
        )

    def open_session(self) -> orm.Session:
        return gavel.sqlalchemy.Session(self.engine)

    def join(self, resource: str = "bank_a") -> Any:
        joined = self.client.join(resource)
        return util.await_only(joined).sync_connection if "async" in self.driver else joined

    def compare(self, program: Callable[[Callable[[], orm.Session]], object], *, in_fixture: bool = True) -> Any:
        """Returns the result of a program, which must be the same without gavel."""
        expected = program(lambda: orm.Session(self.plain))
        with self.assertNoLogs("gavel", "WARNING"):
            with self.open_block():
                self.assertEqual(program(self.open_session), expected)
            if in_fixture:
                with self.open_fixture():
                    with self.open_block():
                        self.assertEqual(program(self.open_session), expected)
                    self.assertEqual(program(self.open_session), expected)
        return expected


class Sessions(Tenants):
    @with_each_driver
    def test_tenant_sees_only_its_rows(self) -> None:
        def program(open_session: Any) -> list[object]:
            def run(name: str, value: str, statement: str) -> int:
                with open_session() as session, session.begin():
                    setting = select(func.set_config(name, value, True))
                    event.listen(session, "after_begin", lambda _, __, connection: connection.execute(setting))
                    return len(send(session, statement))

            update = "UPDATE note SET views = views + 1 RETURNING 1"
            return [
                run("app.staff", "on", NOTES),
                run("app.tenant", "south", NOTES),
                run("app.tenant", "north", update),
            ]

        self.assertEqual(self.compare(program), [4, 2, 1])

    @with_each_driver
    def test_seeded_programs_match_plain_sessions(self) -> None:
        def program(seed: int, width: int, open_session: Any) -> list[object]:
            rng, sessions, trace = random.Random(seed), [open_session() for _ in range(width)], []
            for action in rng.choices(("set", "set", "read", "read", "commit", "close", "undo", "fail", "keep"), k=30):
                session = rng.choice(sessions)
                if action == "set":
                    send(session, rng.choice(ASSIGNMENTS))
                elif action in ("commit", "close"):
                    getattr(session, action)()
                elif action != "read":
                    with contextlib.suppress(exc.DBAPIError), session.begin_nested() as savepoint:
                        send(session, rng.choice(ASSIGNMENTS), "SELECT 1 / 0" if action == "fail" else "SHOW role")
                        if action == "undo":
                            savepoint.rollback()
                if rng.random() < 0.7:
                    trace.append(send(rng.choice(sessions), STATE))
            for session in sessions:
                session.commit()
            return trace

        for seed in range(SEEDS * DRIVERS.index(self.driver), SEEDS * (DRIVERS.index(self.driver) + 1)):
            with self.subTest(seed=seed):  # In a fixture, transactions must end in the reverse order of their begin.
                self.compare(functools.partial(program, seed, 3 if seed % 3 else 1), in_fixture=not seed % 3)

    @with_each_driver
    def test_kept_connections_have_their_own_values(self) -> None:
        with self.open_block(), self.open_session() as first, self.open_session() as second:
            outer = self.join()
            send(outer, "SET LOCAL app.tenant = 'south'")
            staff, north = first.connection(), second.connection()
            send(staff, STAFF)
            send(north, NORTH)
            self.assertEqual([count(outer), count(staff), count(north)], [2, 4, 1])
            self.assertEqual([staff.scalar(text(COUNT)), outer.exec_driver_sql(COUNT).scalar()], [4, 2])
            for connection, expected in (staff, 4), (outer, 2), (north, 1):
                hidden = {"cursor_factory": psycopg2.extensions.cursor} if self.driver == "psycopg2" else {}
                cursor: Any = connection.connection.cursor(**hidden)
                cursor.execute(COUNT)
                self.assertEqual(cursor.fetchone()[0], expected)
            for create in orm.Session, gavel.sqlalchemy.Session:
                with create(staff) as bound, bound.begin():
                    bound.add(Order())
                    bound.expunge_all()
                    self.assertEqual(count(bound), 4)
            first.commit()
            second.commit()
            self.assertEqual([count(outer), count(first)], [2, 2])

    @with_each_driver
    def test_session_wide_value_wins_and_outlives_the_block(self) -> None:
        def program(open_session: Any) -> list[int]:
            counts = []
            for texts in ["SET app.tenant = 'west'", STAFF], [], [NORTH, "SET app.tenant = 'south'"], [], [STAFF]:
                with open_session() as session, session.begin():
                    counts.append(len(send(session, *texts, NOTES)))
            return counts

        self.assertEqual(self.compare(program, in_fixture=False), [4, 1, 2, 2, 4])
        with self.engine.connect() as connection:
            self.assertEqual(count(connection), 2)

    @with_each_driver
    def test_savepoint_undoes_a_session_wide_value(self) -> None:
        def program(open_session: Any) -> list[object]:
            with open_session() as session, session.begin():
                send(session, NORTH, "SET LOCAL ROLE note_reader")
                with session.begin_nested() as savepoint:
                    send(session, "SET LOCAL app.tenant = 'west'", "SET app.tenant = 'south'", "RESET ROLE")
                    savepoint.rollback()
                inside = send(session, STATE)
            with open_session() as session:
                return [inside[0][:2], send(session, STATE)[0][:2]]

        self.assertEqual(self.compare(program), [(1, "note_reader"), (0, "app")])

    @with_each_driver
    def test_name_with_an_empty_part_has_its_own_error(self) -> None:
        def program(open_session: Any) -> object:
            with open_session() as session, session.begin():
                with self.assertRaises(exc.DBAPIError) as raised, session.begin_nested():
                    send(session, "SELECT set_config('a..b', '', true)")
                return sqlstate(raised.exception.orig or raised.exception)

        self.assertEqual(self.compare(program), "42602")

    @with_each_driver
    def test_listeners_match_their_connections(self) -> None:
        statements = weakref.WeakKeyDictionary[object, list[str]]()
        committed: list[str] = []
        event.listen(
            self.engine, "before_cursor_execute", lambda c, _, sql, *__: statements.setdefault(c, []).append(sql)
        )
        event.listen(self.engine, "commit", lambda connection: committed.extend(statements.get(connection, [])))
        with self.open_block():
            for _ in range(2):
                with self.open_session() as session, session.begin():
                    count(session)
                gc.collect()
        self.assertEqual(committed, [COUNT, COUNT])

    def test_connection_of_an_async_session_is_the_joined_one(self) -> None:
        async def run() -> None:
            self.connect("asyncpg")
            factory = async_sessionmaker(self.engines[0], sync_session_class=gavel.sqlalchemy.Session)
            async with self.client.transaction() as tx, factory.begin() as session:
                outer, inner = await self.client.join("bank_a"), await session.connection()
                await tx.join("bank_a", inner)
                await inner.execute(text(STAFF))
                self.assertEqual([await each.scalar(text(COUNT)) for each in (outer, inner, session)], [0, 4, 4])
            await self.engines[0].dispose()

        asyncio.run(run())

    def test_threads_keep_their_values_during_the_checks_for_writes(self) -> None:
        def read(tenant: str) -> set[str]:
            with gavel.sqlalchemy.Session(self.binds[Order]) as session, session.begin():
                send(session, f"SET LOCAL app.tenant = '{tenant}'")
                return {row[0] for _ in range(100) for row in send(session, NOTES)}

        self.connect("psycopg2")
        tenants = "north", "south", "west"
        with self.client.transaction(), ThreadPoolExecutor(3) as threads:
            seen = [job.result() for job in [threads.submit(copy_context().run, read, name) for name in tenants]]
        self.assertEqual(seen, [{tenant} for tenant in tenants])

    @with_each_driver
    def test_privileged_setting_is_restored(self) -> None:
        def program(open_session: Any) -> object:
            with open_session() as first, open_session() as second:
                send(first, "SET LOCAL ROLE note_admin", "SET LOCAL session_replication_role = replica")
                send(first, "SET LOCAL ROLE note_reader")
                return [send(session, STATE) for session in (second, first, second)]

        self.compare(program, in_fixture=False)

    @with_each_driver
    def test_stream_keeps_its_values(self) -> None:
        def program(open_session: Any) -> object:
            with open_session() as reader:
                send(reader, STAFF)
                rows, stream = [], text("SELECT tenant FROM public.note")
                for row in reader.execute(stream, execution_options={"stream_results": True, "max_row_buffer": 1}):
                    with open_session() as session:
                        rows.append((row[0], len(send(session, NORTH, NOTES))))
                reader.commit()
            return sorted(rows)

        self.assertEqual(len(self.compare(program)), 4)

    @with_each_driver
    def test_earlier_stream_of_the_block_keeps_its_values(self) -> None:
        with self.open_block():
            send(self.join(), "SET LOCAL app.tenant = 'south'")
            stream = text("SELECT tenant FROM note").execution_options(stream_results=True, max_row_buffer=1)
            tenants = []
            for row in self.join().execute(stream):
                with self.open_session() as session:
                    send(session, STAFF)
                tenants.append(row[0])
        self.assertEqual(tenants, ["south", "south"])

    @with_each_driver
    def test_batch_and_misspelled_name(self) -> None:
        def program(open_session: Any) -> list[object]:
            with open_session() as session, session.begin():
                with self.assertRaises(exc.DBAPIError) as raised, session.begin_nested():
                    send(session, "SET LOCAL misspelled = 1")
                batch = [{"name": "app.staff", "value": "on"}, {"name": "app.batch", "value": "west"}]
                session.execute(text("SELECT set_config(:name, :value, true)"), batch)
                inside = count(session)
            with open_session() as session:
                # No code in the database names this setting, so only the batch's parameters show it.
                unknown = send(session, "SELECT coalesce(current_setting('app.batch', true), '')")
                return [type(raised.exception), inside, count(session), unknown]

        self.assertEqual(self.compare(program)[1:], [4, 0, [("",)]])

    @with_each_driver
    def test_concurrent_sessions_have_their_own_values(self) -> None:
        def read(tenant: str) -> set[str]:
            with self.open_session() as session, session.begin():
                connection = session.connection()
                send(connection, f"SET LOCAL app.tenant = '{tenant}'")
                return {row[0] for _ in range(20) for row in send(connection, NOTES)}

        tenants = "north", "south", "west"
        with self.open_block(), ThreadPoolExecutor(3) as threads:
            count(self.join())
            if "async" in self.driver:
                seen = util.await_only(asyncio.gather(*(util.greenlet_spawn(read, tenant) for tenant in tenants)))
            else:
                seen = [job.result() for job in [threads.submit(copy_context().run, read, name) for name in tenants]]
        self.assertEqual(seen, [{tenant} for tenant in tenants])

    @with_each_driver
    def test_deferred_trigger_gets_the_last_values(self) -> None:
        with self.open_block():
            with self.open_session() as session, session.begin():
                send(session, NORTH, "UPDATE note SET views = views + 1")
            with self.open_session() as session, session.begin(), session.begin_nested() as savepoint:
                send(session, "SET LOCAL app.tenant = 'west'")
                savepoint.rollback()
            self.assertEqual(count(self.join()), 0)
            self.join("bank_b").execute(insert(Invoice).values(id=1))
        self.assertEqual(read_rows(), [[], [(1, None)]])

    @with_each_driver
    def test_timeout_is_not_lifted(self) -> None:
        with self.open_block(), self.open_session() as session:
            send(session, "SET LOCAL statement_timeout = 0")
            self.assertNotEqual(send(self.join(), "SHOW statement_timeout"), [("0",)])
            self.assertNotEqual(send(session, "SHOW statement_timeout"), [("0",)])

    @with_each_driver
    def test_lock_precedes_the_snapshot(self) -> None:
        with self.open_block(isolation="repeatable read"), psycopg.connect(A, autocommit=True) as other:
            with self.open_session() as session, session.begin():
                send(session, STAFF)
            with self.open_session() as session, session.begin():
                send(session, "SET LOCAL lock_timeout = '77s'")
                other.execute("INSERT INTO session_order VALUES (1)")
                send(session, "LOCK TABLE session_order")
                seen = send(session, f"SELECT count(*), ({COUNT}), current_setting('lock_timeout') FROM session_order")
                self.assertEqual(seen, [(1, 0, "77s")])
            self.assertEqual(send(self.join(), "SHOW lock_timeout"), [("0",)])

    @with_each_driver
    def test_other_work_keeps_its_settings_until_the_block_ends(self) -> None:
        event.listen(self.engine, "begin", lambda connection: send(connection, "SET LOCAL lock_timeout = '77s'"))
        with self.open_block():
            with self.open_session() as session, session.begin():
                send(session, "SET LOCAL app.tenant = 'west'")
            with self.open_block():
                send(self.join(), "SET LOCAL app.tenant = 'south'")
            with self.join().begin_nested():
                send(self.join(), "SET LOCAL search_path = public")
            with self.open_session() as session:
                self.assertEqual(send(session, STATE), [(2, "app", "public", "77s", "origin", "south")])

    def test_mode_can_follow_a_setting(self) -> None:
        self.connect()
        name = "current_setting('application_name')"
        with self.client.transaction(), gavel.sqlalchemy.Session(self.binds[Order]) as session:
            send(session, STAFF, "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE", "SET LOCAL application_name = 'mine'")
            state = f"SELECT ({COUNT}), current_setting('transaction_isolation'), {name}"
            self.assertEqual(send(self.client.join("bank_a"), state), [(0, "serializable", "")])
            self.assertEqual(send(session, state), [(4, "serializable", "mine")])

    def test_message_belongs_to_the_block(self) -> None:
        self.connect()
        with self.assertRaises(KeyError), self.client.transaction() as tx, self.Session() as session:
            connection = session.connection({"mapper": Order})
            connection.connection.cursor().execute("SET LOCAL ROLE note_reader")
            tx.publish("bank_a", "notes", b"read")
            self.assertEqual(send(connection, "SELECT current_user::text"), [("note_reader",)])
            raise KeyError

    def test_sessions_without_local_settings_send_nothing_more(self) -> None:
        wire = self.enterContext(Wire(A))
        self.connect(first=wire.dsn)
        self.enterContext(mock.patch.object(catalog, "MAX_AGE", 1e6))
        with self.client.transaction(), self.Session() as session:  # It reads the catalog.
            session.get(Order, 1)
        with self.client.transaction() as tx:
            outer = self.client.join("bank_a")
            wire.take_words()
            send(outer, NORTH)
            with self.Session() as session, session.begin():
                session.execute(insert(Order).values(id=1))
                send(session.connection({"mapper": Order}), "UPDATE note\nSET views = 0")
                tx.join("bank_a", session.connection({"mapper": Order}))
            self.assertEqual(wire.take_words(), "SET, INSERT, UPDATE")


class TestModes(Tenants):
    @with_each_driver
    def test_block_ends_its_settings(self) -> None:
        with self.open_fixture() as connections:
            fixture = getattr(connections["bank_a"], "sync_connection", connections["bank_a"])
            send(fixture, "SET LOCAL app.tenant = 'south'")
            with self.open_session() as session:
                send(session, STAFF)
                for fails in False, True:
                    with contextlib.suppress(KeyError), self.open_block():
                        self.assertEqual(count(self.join()), 2)
                        send(self.join(), NORTH, "UPDATE note SET views = 1")
                        with self.open_session() as inner:
                            self.assertEqual(count(inner), 1)
                        if fails:
                            raise KeyError
                    self.assertEqual([count(fixture), count(session)], [2, 4])
            self.assertEqual(count(fixture), 2)

    def test_registered_factory_ends_its_settings(self) -> None:
        engine = create_engine(url(A, "psycopg"))
        self.addCleanup(engine.dispose)
        factory = orm.sessionmaker(engine)
        with gavel.connect({"bank_a": factory}) as client, gavel.testing.rollback(client):
            with factory.begin() as session:
                self.assertEqual(len(send(session, STAFF, NOTES)), 4)
            with client.transaction():
                self.assertEqual(len(send(client.join("bank_a"), NORTH, NOTES)), 1)
            with factory() as session:
                self.assertEqual(count(session), 0)

    def test_factory_for_asyncio_ends_its_settings(self) -> None:
        async def run() -> None:
            engine = create_async_engine(url(A, "asyncpg"))
            factory = async_sessionmaker(engine)
            with gavel.connect({"bank_a": factory}) as client:
                async with gavel.testing.rollback_async(client):
                    for setting, expected in (STAFF, 4), (NORTH, 1):
                        async with factory.begin() as session:
                            await (await session.connection()).execute(text(setting))
                            self.assertEqual(await session.scalar(text(COUNT)), expected)
            await engine.dispose()

        asyncio.run(run())

    def test_block_on_a_blocking_pool_ends_its_settings(self) -> None:
        def count_notes(cursor: Any, name: str, value: str) -> int:
            if hasattr(cursor, "callproc"):
                cursor.callproc("set_config", [name, value, True])
            else:
                cursor.execute("SELECT set_config(%s, %s, %s)", [name, value, True])
            cursor.execute(COUNT)
            return int(cursor.fetchone()[0])

        older = psycopg2.pool.SimpleConnectionPool(1, 1, A)
        self.addCleanup(older.closeall)
        for pool in self.enterContext(psycopg_pool.ConnectionPool(A, min_size=1, open=False)), older:
            with gavel.connect({"bank_a": pool}) as client, gavel.testing.rollback(client):
                for name, value, expected in ("app.staff", "on", 4), ("app.tenant", "north", 1):
                    with client.transaction():
                        self.assertEqual(count_notes(client.join("bank_a").cursor(), name, value), expected)

    def test_block_in_the_fixture_of_a_program_ends_its_settings(self) -> None:
        async def run() -> None:
            connection = await asyncpg.connect(A)
            with gavel.connect() as client, gavel.testing.local_commits(client):
                async with connection.transaction():
                    for name, value, expected in ("app.staff", "on", 4), ("app.tenant", "north", 1):
                        async with client.transaction() as tx:
                            await tx.join("bank_a", connection)
                            await connection.execute("SELECT set_config($1, $2, $3)", name, value, True)
                            self.assertEqual(await connection.fetchval(COUNT), expected)
                    self.assertEqual(await connection.fetchval(COUNT), 0)
            await connection.close()

        asyncio.run(run())

    def test_savepoint_of_a_driver_is_no_transaction(self) -> None:
        with psycopg_pool.ConnectionPool(A, min_size=1, open=False) as pool, gavel.connect({"bank_a": pool}) as client:
            for mode in contextlib.nullcontext(), gavel.testing.rollback(client):
                with mode, client.transaction():
                    connection = client.join("bank_a")
                    with connection.transaction():
                        connection.execute(NORTH)
                    with connection.transaction(force_rollback=True):
                        connection.execute(STAFF)
                    self.assertEqual(connection.execute(COUNT).fetchone(), (1,))
