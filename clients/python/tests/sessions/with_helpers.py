"""Sessions and inner blocks behave within a block as they do without gavel. See python_settings_test.go."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar, copy_context
from typing import Any
from unittest import mock

import psycopg2.extensions
import psycopg_pool
from banks import A
from local_settings import COUNT, Tenants, count, send, with_each_driver
from shop import OBSERVERS, Order, read_rows
from sqlalchemy import event, insert, select, text, util

import gavel
import gavel.sqlalchemy
from gavel._branch import turns
from gavel._postgres import catalog

LOCK = "SELECT code FROM session_order WHERE id = 1 FOR UPDATE"
READ = "SELECT code FROM session_order WHERE id = 1"
INCREMENT = "UPDATE session_order SET code = code + 1 WHERE id = 1"

tenant = ContextVar("tenant", default="")


@contextlib.contextmanager
def acting_for(name: str) -> Iterator[None]:
    token = tenant.set(name)
    try:
        yield
    finally:
        tenant.reset(token)


def store_balance() -> None:
    OBSERVERS[0].execute("INSERT INTO session_order VALUES (1, 1000)")


class Flows(Tenants):
    def pause(self, seconds: float = 0.02) -> None:
        util.await_only(asyncio.sleep(seconds)) if "async" in self.driver else time.sleep(seconds)

    def wait_for(self, flag: threading.Event) -> None:
        deadline = time.monotonic() + 60
        while not flag.is_set():
            assert time.monotonic() < deadline, "the other helper has not continued"
            self.pause(0.005)

    def gather(self, *functions: Callable[[], object]) -> list[Any]:
        """Runs functions as tasks or threads. Returns their results, or raises the first error."""
        if "async" in self.driver:
            tasks = asyncio.gather(*map(util.greenlet_spawn, functions), return_exceptions=True)
            results: list[Any] = util.await_only(tasks)
        else:
            with ThreadPoolExecutor(len(functions)) as threads:
                jobs = [threads.submit(copy_context().run, function) for function in functions]
                results = [job.exception() or job.result() for job in jobs]
        for result in results:
            if isinstance(result, BaseException):
                raise result
        return results

    def run_helper(self, *texts: str) -> Any:
        with self.open_session() as session, session.begin():
            return send(session, *texts)

    def withdraw(self, target: Any, *texts: str) -> None:
        ((balance,),) = send(target, *texts)
        self.pause()
        send(target, f"UPDATE session_order SET code = {balance - 10} WHERE id = 1")

    def withdraw_in_session(self, *texts: str) -> None:
        with self.open_session() as session, session.begin():
            self.withdraw(session, *texts)


class Turns(Flows):
    @with_each_driver
    def test_concurrent_sessions_keep_their_locks(self) -> None:
        store_balance()
        for texts in [LOCK], ["SELECT lock_order()"], ["SELECT pg_advisory_xact_lock(7)", READ]:
            with self.open_block():
                self.gather(*[lambda texts=texts: self.withdraw_in_session(*texts)] * 3)
        self.assertEqual(read_rows()[0], [(1, 910)])

    @with_each_driver
    def test_concurrent_inner_blocks_keep_their_locks(self) -> None:
        def withdraw() -> None:
            with self.open_block():
                self.withdraw(self.join(), LOCK)

        store_balance()
        with self.open_block():
            self.gather(withdraw, withdraw, withdraw)
        self.assertEqual(read_rows()[0], [(1, 970)])

    def test_inner_blocks_on_a_pool_keep_their_locks(self) -> None:
        def withdraw() -> None:
            with client.transaction():
                (balance,) = client.join("bank_a").execute(LOCK).fetchone()
                time.sleep(0.02)
                client.join("bank_a").execute("UPDATE session_order SET code = %s", [balance - 10])

        async def withdraw_in_task(client: gavel.Client) -> None:
            async with client.transaction():
                connection = await client.join("bank_a")
                (balance,) = await (await connection.execute(LOCK)).fetchone()
                await asyncio.sleep(0.02)
                await connection.execute("UPDATE session_order SET code = %s", [balance - 10])

        async def run_tasks() -> None:
            async with psycopg_pool.AsyncConnectionPool(A, min_size=1, open=False) as pool:
                with gavel.connect({"bank_a": pool}) as client:
                    async with client.transaction():
                        await asyncio.gather(*(withdraw_in_task(client) for _ in range(3)))

        store_balance()
        self.driver = "psycopg"
        with psycopg_pool.ConnectionPool(A, min_size=1, open=False) as pool, gavel.connect({"bank_a": pool}) as client:
            with client.transaction():
                self.gather(withdraw, withdraw, withdraw)
        asyncio.run(run_tasks())
        self.assertEqual(read_rows()[0], [(1, 940)])

    @with_each_driver
    def test_update_waits_for_a_lock_and_reads_pass(self) -> None:
        has_locked, has_read = threading.Event(), threading.Event()

        def hold() -> None:
            with self.open_session() as session, session.begin():
                ((balance,),) = send(session, LOCK)
                has_locked.set()
                self.wait_for(has_read)
                self.pause()
                send(session, f"UPDATE session_order SET code = {balance - 10} WHERE id = 1")

        def update() -> None:
            self.wait_for(has_locked)
            self.run_helper("INSERT INTO session_order VALUES (2)", READ)
            has_read.set()
            send(self.join(), INCREMENT)

        store_balance()
        with self.open_block():
            self.gather(hold, update)
        self.assertEqual(read_rows()[0], [(1, 991), (2, None)])

    @with_each_driver
    def test_work_within_a_holder_passes(self) -> None:
        store_balance()
        OBSERVERS[0].execute("INSERT INTO session_order VALUES (2)")
        with self.open_block(), self.open_session() as holder:
            send(holder, "SELECT 1 FROM session_order WHERE id = 2 FOR UPDATE")
            self.withdraw_in_session(LOCK)
            self.gather(*[lambda: self.withdraw_in_session(LOCK)] * 2)
            holder.commit()
        self.assertEqual(read_rows()[0][0], (1, 970))

    @with_each_driver
    def test_attempt_at_the_lock_of_an_open_session_is_refused(self) -> None:
        def attempt(first: str, second: str, key: int = 7) -> object:
            with self.open_block(), self.open_session() as holder, holder.begin():
                holder.execute(text(first), {"key": 7})
                with self.open_session() as session, session.begin():
                    return session.scalar(text(second), {"key": key})

        store_balance()
        take_job, try_lock = f"{LOCK} SKIP LOCKED", "SELECT pg_try_advisory_xact_lock(:key)"
        self.assertEqual(attempt("SELECT FROM session_invoice FOR UPDATE", take_job), 1000)
        self.assertIs(attempt(try_lock, try_lock, key=8), True)
        for texts in (
            (take_job, take_job),
            (INCREMENT, f"{LOCK} NOWAIT"),
            ("SELECT lock_order()", take_job),
            (try_lock, try_lock),
            ("SELECT pg_advisory_xact_lock(7)", try_lock),
        ):
            self.assertRaisesRegex(gavel.Aborted, "locks of another open session", attempt, *texts)
        with self.open_block():
            self.assertEqual([self.run_helper(take_job, take_job), self.run_helper(take_job)], [[(1000,)]] * 2)

    def interleave(self, before: list[str], other: str, after: list[str]) -> None:
        """Runs a session that stays idle until another session has run a statement."""
        has_begun, has_passed = threading.Event(), threading.Event()

        def hold() -> None:
            with self.open_session() as session, session.begin():
                send(session, *before)
                has_begun.set()
                self.wait_for(has_passed)
                send(session, *after)

        def wait() -> None:
            self.wait_for(has_begun)
            try:
                self.run_helper(other)
            finally:
                has_passed.set()

        with self.open_block():
            self.gather(hold, wait)

    @with_each_driver
    def test_wait_for_an_idle_holder_fails(self) -> None:
        store_balance()
        with mock.patch.object(turns, "IDLE_LIMIT", 0.1), self.assertRaises(gavel.Aborted) as raised:
            self.interleave([LOCK], INCREMENT, [READ])
        self.assertRegex(str(raised.exception), f"code . 1 WHERE.* waits for the helper that has sent '{LOCK}'")
        self.assertEqual(read_rows()[0], [(1, 1000)])

    @with_each_driver
    def test_claim_lapses_unless_its_holder_reads_the_table(self) -> None:
        store_balance()
        with mock.patch.object(turns, "CLAIM_LIMIT", 0.1):
            self.interleave([INCREMENT], INCREMENT, [INCREMENT])
            with self.assertRaisesRegex(gavel.Aborted, "another helper has changed"):
                self.interleave([INCREMENT], INCREMENT, [READ])
        self.assertEqual(read_rows()[0], [(1, 1003)])

    @with_each_driver
    def test_read_after_the_lapse_of_a_function_is_refused(self) -> None:
        call = "SELECT increment_order()"
        store_balance()
        with mock.patch.object(turns, "CLAIM_LIMIT", 0.1):
            self.interleave([call], INCREMENT, [call, COUNT])
            for first, other in (call, INCREMENT), (call, call), (INCREMENT, call):
                with self.assertRaisesRegex(gavel.Aborted, "another helper has changed"):
                    self.interleave([first], other, [READ])
        self.assertEqual(read_rows()[0], [(1, 1003)])

    @with_each_driver
    def test_value_of_another_writer_is_refused(self) -> None:
        add = "INSERT INTO session_order VALUES (nextval('note_number'))"
        with self.assertRaisesRegex(gavel.Aborted, "value of another helper"), self.open_block():
            with self.open_session() as session, session.begin():
                send(session, add, "SELECT lastval()")
                self.run_helper(add)
                send(session, "SELECT lastval()")
        self.assertEqual(read_rows()[0], [])

    @with_each_driver
    def test_savepoint_cannot_release_the_lock_of_another_session(self) -> None:
        store_balance()
        with self.assertRaisesRegex(gavel.Aborted, "another session"), self.open_block():
            with self.open_session() as first, self.open_session() as second:
                with first.begin_nested() as savepoint:
                    send(first, READ)
                    send(second, LOCK)
                    savepoint.rollback()


def run_in_sequence(*helpers: list[str]) -> Callable[[Any], list[object]]:
    """Returns a program with one session for each list of texts."""

    def program(open_session: Any) -> list[object]:
        results = []
        for texts in helpers:
            with open_session() as session, session.begin():
                results.append(send(session, *texts))
        return results

    return program


class Lifetimes(Flows):
    @with_each_driver
    def test_hidden_setting_ends_with_its_session(self) -> None:
        for setting in (
            "SELECT set_tenant('south')",
            "DO $$BEGIN PERFORM set_config('app.tenant', 'south', true); END$$",
            "SELECT set_config('app.' || 'tenant', 'south', true)",
            """SELECT set_config(e ->> 0, e ->> 1, true)
                FROM json_array_elements('[["app.tenant", "south"], ["role", "note_reader"]]') AS e""",
        ):
            program = run_in_sequence([setting, COUNT], [f"SELECT ({COUNT}), current_user::text"])
            self.assertEqual(self.compare(program, in_fixture=False), [[(2,)], [(0, "app")]])

    @with_each_driver
    def test_new_function_is_noticed(self) -> None:
        name = f"log_in_{self.driver}"
        with self.open_block():
            self.run_helper(COUNT)
        OBSERVERS[0].execute(f"CREATE FUNCTION {name}() RETURNS text RETURN set_tenant('south')")
        self.addCleanup(OBSERVERS[0].execute, f"DROP FUNCTION {name}")
        with mock.patch.object(catalog, "MAX_AGE", 0), self.open_block():
            self.assertEqual([self.run_helper(f"SELECT {name}()", COUNT), self.run_helper(COUNT)], [[(2,)], [(0,)]])

    @with_each_driver
    def test_setting_of_a_stream_ends_with_its_session(self) -> None:
        with self.open_block():
            for setting in "SELECT set_tenant('south')", "SELECT set_config('app.tenant', 'south', true)":
                with self.open_session() as session, session.begin():
                    session.execute(text(setting), execution_options={"stream_results": True}).all()
                    self.assertEqual(count(session), 2)
                self.assertEqual(count(self.join()), 0)

    @with_each_driver
    def test_setting_of_an_extension_is_restored(self) -> None:
        limit = "SELECT show_limit()::text"
        program = run_in_sequence(["SET LOCAL pg_trgm.similarity_threshold = 0.5", limit], [limit])
        self.assertEqual(self.compare(program, in_fixture=False), [[("0.5",)], [("0.3",)]])

    @with_each_driver
    def test_session_wide_value_is_private_until_the_commit(self) -> None:
        with self.open_block(), self.open_session() as first, self.open_session() as second:
            count(second)
            send(first, "SET app.tenant = 'south'")
            self.assertEqual([count(first), count(second), count(self.join())], [2, 0, 0])
            first.commit()
            self.assertEqual([count(first), count(second), count(self.join())], [2, 0, 2])
            with self.open_session() as closed:
                send(closed, "SET app.tenant = 'north'")
            self.assertEqual(count(self.join()), 2)

    @with_each_driver
    def test_session_wide_value_of_a_closed_session_does_not_outlive_the_block(self) -> None:
        for texts in ["SET app.tenant = 'south'"], ["SET app.tenant = 'south'", COUNT]:
            with self.open_block(), self.open_session() as session:
                send(session, *texts)
            self.assertEqual(self.run_helper(COUNT), [(0,)])

    @with_each_driver
    def test_driver_returns_to_its_session(self) -> None:
        def read(cursor: Any) -> object:
            cursor.execute(f"SELECT ({COUNT}) FROM session_order FOR UPDATE NOWAIT")
            return cursor.fetchone()[0]

        store_balance()
        with self.open_block(), self.open_session() as first, first.begin():
            send(first, "SET LOCAL app.tenant = 'south'", LOCK)
            driver: Any = first.connection().connection.dbapi_connection
            cursor = driver.cursor()
            with self.open_session() as second, second.begin():
                second.connection().connection.cursor().execute("SET LOCAL app.tenant = 'north'")
            self.assertEqual(read(cursor), 2)

    @with_each_driver
    def test_kept_cursors_have_the_values_of_their_sessions(self) -> None:
        def read(cursor: Any) -> object:
            cursor.execute(COUNT)
            return cursor.fetchone()[0]

        with self.open_block(), self.open_session() as first, self.open_session() as second:
            cursors = [self.join().connection.cursor()]
            pooled = [session.connection().connection for session in (first, second)]
            cursors += [connection.cursor() for connection in pooled]
            cursors[1].execute("SET LOCAL app.tenant = 'south'")
            cursors[2].execute("SET LOCAL app.tenant = 'north'")
            self.assertEqual([*map(read, cursors), count(first), count(second)], [0, 2, 1, 2, 1])
            self.assertEqual([read(connection.cursor()) for connection in pooled], [2, 1])
            first.commit()
            second.commit()

    def test_switch_waits_for_a_call_that_the_guard_cannot_see(self) -> None:
        self.connect("psycopg2")
        self.driver, self.engine = "psycopg2", self.binds[Order]
        with self.open_block(), self.open_session() as session, session.begin(), ThreadPoolExecutor(1) as threads:
            connection = session.connection()
            send(connection, "SET LOCAL app.tenant = 'south'")
            driver = self.join().connection.dbapi_connection
            job = threads.submit(psycopg2.extensions.cursor(driver).execute, "SELECT pg_sleep(0.5)")
            while driver.info.transaction_status != psycopg2.extensions.TRANSACTION_STATUS_ACTIVE and not job.done():
                self.pause(0.005)
            self.assertEqual(count(connection), 2)
            job.result()

    @with_each_driver
    def test_temporary_table_ends_with_its_session(self) -> None:
        for number, clause in enumerate(("DROP", "DELETE ROWS")):
            create = f"CREATE TEMP TABLE IF NOT EXISTS staged{number} (n int) ON COMMIT {clause}"
            stage = [create, f"INSERT INTO staged{number} VALUES (10)", f"SELECT sum(n) FROM staged{number}"]
            program = run_in_sequence([*stage, "SET LOCAL ROLE note_reader"], stage, stage)
            self.assertEqual(self.compare(program, in_fixture=False), [None, [(10,)], [(10,)]])

    @with_each_driver
    def test_table_of_the_block_is_emptied(self) -> None:
        stage = ["INSERT INTO staged VALUES (10)", "SELECT sum(n) FROM staged"]
        with self.open_block():
            send(self.join(), "CREATE TEMP TABLE staged (n int) ON COMMIT DELETE ROWS")
            self.assertEqual([self.run_helper(*stage), self.run_helper(*stage)], [[(10,)]] * 2)

    @with_each_driver
    def test_rows_of_a_table_with_an_unknown_clause_are_not_reused(self) -> None:
        create = "CREATE TEMP TABLE IF NOT EXISTS staged (n int) ON COMMIT DELETE ROWS"
        stage = ["INSERT INTO staged VALUES (10)", "SELECT sum(n) FROM staged"]
        self.run_helper(create)
        with self.open_block():
            self.run_helper(*stage)
            self.assertEqual(self.run_helper(create, *stage), [(10,)])
        with self.assertRaisesRegex(gavel.Aborted, "left rows in the temporary table staged"), self.open_block():
            self.run_helper(*stage)
            self.run_helper(*stage)

    @with_each_driver
    def test_table_and_modes_have_one_owner(self) -> None:
        create = "CREATE TEMP TABLE IF NOT EXISTS staged (n int) ON COMMIT DROP"
        for first, second in (create, create), ("SET CONSTRAINTS ALL DEFERRED", "SET CONSTRAINTS ALL IMMEDIATE"):
            with self.assertRaisesRegex(gavel.Aborted, "another open session"), self.open_block():
                with self.open_session() as session, session.begin():
                    send(session, first)
                    self.run_helper(second)

    @with_each_driver
    def test_constraints_and_cursors_end_with_their_session(self) -> None:
        page = ["DECLARE page CURSOR FOR SELECT 7", "SET CONSTRAINTS ALL IMMEDIATE", "FETCH page"]
        twins = ["INSERT INTO session_order VALUES (1, 5), (2, 5)", "DELETE FROM session_order"]
        self.assertEqual(self.compare(run_in_sequence(page, twins, page), in_fixture=False), [[(7,)], None, [(7,)]])


class Events(Flows):
    def compare_tenants(self, listen: Callable[[Any], None]) -> None:
        def read(open_session: Any, name: str) -> int:
            with acting_for(name), open_session() as session, session.begin():
                return count(session)

        def program(open_session: Any) -> list[int]:
            with open_session() as first:
                with acting_for("south"):
                    counts = [count(first)]
                counts += [read(open_session, name) for name in ("north", "north", "", "south")]
                return [*counts, count(first)]

        listen(self.engine)
        listen(self.plain)
        self.assertEqual(self.compare(program, in_fixture=False), [2, 1, 1, 0, 2, 2])
        with self.open_block(), self.open_session() as first:
            with acting_for("south"):
                count(first)
            self.assertEqual([count(self.join()), count(first)], [0, 2])

    @with_each_driver
    def test_begin_listener_runs_for_each_session(self) -> None:
        def set_tenant(connection: Any) -> None:
            if tenant.get():
                send(connection, f"SET LOCAL app.tenant = '{tenant.get()}'")

        self.compare_tenants(lambda engine: event.listen(engine, "begin", set_tenant))

    @with_each_driver
    def test_checkout_listener_runs_for_each_session(self) -> None:
        def set_tenant(connection: Any, record: Any, _: object) -> None:
            if record.info.get("tenant", "") != tenant.get():
                record.info["tenant"], before, connection.autocommit = tenant.get(), connection.autocommit, True
                connection.cursor().execute(f"SET app.tenant = '{tenant.get()}'")
                connection.commit()
                connection.autocommit = before

        self.compare_tenants(lambda engine: event.listen(engine, "checkout", set_tenant))

    @with_each_driver
    def test_listener_may_note_its_setting_in_info(self) -> None:
        def set_tenant(connection: Any) -> None:
            if connection.info.get("tenant", "") != tenant.get():
                connection.info["tenant"] = tenant.get()
                send(connection, f"SET app.tenant = '{tenant.get()}'")

        event.listen(self.engine, "begin", set_tenant)
        with self.open_block():
            with acting_for("south"), self.open_session() as first, first.begin():
                self.assertEqual([count(first), self.run_helper(COUNT)], [2, [(2,)]])
            self.assertEqual(self.run_helper(COUNT), [(0,)])

    @with_each_driver
    def test_connect_listener_runs_for_each_session(self) -> None:
        def set_tenant(connection: Any) -> None:
            send(connection, f"SET app.tenant = '{tenant.get()}'")
            connection.commit()

        self.compare_tenants(lambda engine: event.listen(engine, "engine_connect", set_tenant))

    @with_each_driver
    def test_pool_events_alternate_without_a_reset(self) -> None:
        events: list[str] = []
        for name in "checkout", "checkin", "reset":
            event.listen(self.engine, name, lambda *_, name=name: events.append(name))
        with self.open_block():
            self.run_helper(COUNT)
            self.run_helper(COUNT)
        self.assertEqual(events, ["checkout", "checkin", "checkout", "reset", "checkin"])

    @with_each_driver
    def test_sessions_have_their_own_options(self) -> None:
        variant = self.engine.execution_options(schema_translate_map={None: "tenant"})
        ids = itertools.count(1)
        with self.open_block(), gavel.sqlalchemy.Session(variant) as first, self.open_session() as operator:
            first.execute(insert(Order).values(id=next(ids)))
            operator.execute(insert(Order).values(id=next(ids)))
            with self.open_session() as session, session.begin():
                session.connection().execution_options(schema_translate_map={None: "tenant"})
                session.add(Order(id=next(ids)))
            for target in operator, self.join():
                target.execute(insert(Order).values(id=next(ids)))
            self.assertEqual(first.scalars(select(Order.id).order_by(Order.id)).all(), [1, 3])
            first.commit()
            operator.commit()
        OBSERVERS[0].execute("DELETE FROM tenant.session_order")
        self.assertEqual([id for id, _ in read_rows()[0]], [2, 4, 5])

    @with_each_driver
    def test_other_isolation_level_is_refused(self) -> None:
        variant = self.engine.execution_options(isolation_level="SERIALIZABLE")
        with self.assertRaisesRegex(gavel.Refused, "execution options"), self.open_block():
            self.run_helper(COUNT)
            send(gavel.sqlalchemy.Session(variant), COUNT)
