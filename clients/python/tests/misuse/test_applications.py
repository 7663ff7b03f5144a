"""Registered pools, the test mode and called services, beyond the rows of the contract."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import multiprocessing
import os
import pickle
import queue
import socket
import subprocess
import sys
import unittest
from pathlib import Path
from typing import Any
from unittest import mock

import anyio
import asyncpg
import httpx
import psycopg
import psycopg2.pool
from banks import NAMES, A, B, Banks, url
from psycopg_pool import ConnectionPool
from sqlalchemy import BigInteger, Column, Text, create_engine, event, text
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import declarative_base, scoped_session, sessionmaker

import gavel.asgi
import gavel.httpx
import gavel.testing
import gavel.wsgi

Account: Any = type(
    "Account",
    (declarative_base(),),
    {"__tablename__": "acct", "id": Column(Text, primary_key=True), "bal": Column(BigInteger, default=7)},
)


class Registered(Banks):
    def setUp(self) -> None:
        super().setUp()
        self.pool, self.engine = ConnectionPool(A, min_size=1, max_size=2, open=True), create_engine(url(B, "psycopg"))
        self.sessions = sessionmaker(self.engine)
        self.client = gavel.connect({"bank_a": self.pool, "bank_b": self.sessions})
        for close in self.pool.close, self.engine.dispose, self.client.close:
            self.addCleanup(close)

    def withdraw(self) -> None:
        with self.client.transaction():
            self.client.join("bank_a").execute(self.debit)

    def deposit(self) -> None:
        with self.client.transaction():
            self.client.join("bank_b").execute(text(self.credit))

    def serve(
        self, handler: Any, headers: Any = (), client: gavel.Client | None = None, **options: Any
    ) -> httpx.Client:
        def app(_: object, start_response: Any) -> list[bytes]:
            start_response("200 OK", list(headers))
            return [handler() or b""]

        twice = gavel.wsgi.Middleware(gavel.wsgi.Middleware(app, self.client), client or self.client, **options)
        return httpx.Client(transport=gavel.httpx.Transport(httpx.WSGITransport(twice)), base_url="http://service")

    def test_connection_from_before_the_block_is_refused(self) -> None:
        with self.pool.connection() as early, self.assertRaisesRegex(gavel.Refused, "client.join"):
            with self.client.transaction():
                early.execute(self.debit)
        self.assertEqual(self.changes(), (0, 0))

    def test_changes_in_an_unjoined_scoped_session_are_refused(self) -> None:
        session, client = scoped_session(self.sessions), gavel.connect()
        client.register("bank_b", session)

        def handle(account: Any) -> None:
            with contextlib.closing(session), client.transaction():
                account.bal += 30

        self.assertRaisesRegex(gavel.Aborted, "client.join", handle, session.get(Account, self.account))
        account = session.get(Account, self.account)
        with self.assertRaises(gavel.Aborted), self.client.transaction():
            self.withdraw()
            self.serve(lambda: handle(account), client=client).post("/")
        session.remove()
        with client.transaction():
            client.join("bank_b")
            session.execute(text(self.credit))
        self.assertEqual(self.changes(), (0, 30))

    def test_driver_below_an_unjoined_connection_is_refused(self) -> None:
        for driver in "psycopg", "psycopg2":
            engine, client = create_engine(url(B, driver), pool_pre_ping=True), gavel.connect()
            self.addCleanup(engine.dispose)
            event.listen(engine, "reset", lambda *args: args[0].cursor().execute("RESET ALL"))
            client.register("bank_b", engine)
            with contextlib.closing(engine.raw_connection()) as raw, engine.connect() as connection:
                for unjoined in raw, connection.connection:
                    with self.assertRaisesRegex(gavel.Refused, "client.join"), client.transaction():
                        unjoined.cursor().execute(self.credit)
                        unjoined.commit()
                raw.cursor().execute(self.credit)
                raw.commit()
            with client.transaction():
                engine.connect().execution_options(isolation_level="SERIALIZABLE").close()
                client.join("bank_b").connection.cursor().execute(self.credit)
        self.assertEqual(self.changes(), (0, 120))

    def test_edits_in_an_unjoined_session_are_refused(self) -> None:
        edits: Any = lambda _, account: setattr(account, "bal", 0), lambda own, account: own.delete(account)
        for edit in edits:
            with self.sessions() as own:
                account: Any = own.get(Account, self.account)
                with self.assertRaisesRegex(gavel.Aborted, "has not joined"), self.client.transaction():
                    self.withdraw()
                    edit(own, account)
        with self.sessions() as own:
            account = own.get(Account, self.account)
            account.bal += 10
            self.withdraw()  # This block changes no object.
            with self.client.transaction() as tx:
                account.bal += 20
                tx.join("bank_b", own)
        self.assertEqual(self.changes(), (-30, 30))

    def test_object_for_an_unjoined_session_is_refused(self) -> None:
        for own in self.sessions(), self.sessions(bind=None), sessionmaker(binds={Account: self.engine})():
            with self.assertRaisesRegex(gavel.Refused, "client.join"), self.client.transaction(), own:
                self.withdraw()
                own.add(Account())
        self.assertEqual(self.changes(), (0, 0))

    def test_session_on_a_joined_connection_takes_objects(self) -> None:
        with self.engine.connect() as connection, self.client.transaction() as tx:
            tx.join("bank_b", connection)
            with self.sessions(bind=connection) as own:
                own.add(Account(id=f"new {self.account}"))
                own.flush()
        with self.sessions() as session:
            self.assertTrue(session.get(Account, f"new {self.account}"))

    def test_edits_through_a_derived_engine_are_refused(self) -> None:
        with self.sessions(bind=self.engine.execution_options(logging_token="tenant")) as own:
            account: Any = own.get(Account, self.account)
            with self.assertRaisesRegex(gavel.Aborted, "has not joined"), self.client.transaction():
                self.withdraw()
                account.bal += 30
        self.assertEqual(self.changes(), (0, 0))

    def test_edits_in_the_transaction_of_another_client_are_refused(self) -> None:
        with self.sessions() as own:
            account: Any = own.get(Account, self.account)
            with self.assertRaisesRegex(gavel.Aborted, "has not joined"), gavel.connect().transaction():
                account.bal += 30

    def test_edits_of_a_hook_in_an_unjoined_session_are_refused(self) -> None:
        with self.sessions() as own:
            account = own.get(Account, self.account)
            with self.assertRaisesRegex(gavel.Aborted, "has not joined"), self.client.transaction() as tx:
                self.withdraw()
                event.listen(tx.join("bank_b"), "before_commit", lambda _: setattr(account, "bal", 0))
        self.assertEqual(self.changes(), (0, 0))

    def test_session_on_a_joined_connection_must_be_flushed(self) -> None:
        with self.engine.connect() as connection:
            for own in self.sessions(bind=connection), sessionmaker(binds={Account: connection})():
                with own, self.assertRaisesRegex(gavel.Aborted, "flush"), self.client.transaction() as tx:
                    self.withdraw()
                    tx.join("bank_b", connection)
                    own.add(Account(id=f"new {self.account}"))
        self.assertEqual(self.changes(), (0, 0))

    def test_second_bind_can_join_within_a_savepoint(self) -> None:
        first, client = create_engine(url(A, "psycopg")), gavel.connect()
        self.addCleanup(first.dispose)
        sessions = sessionmaker(first, binds={Account: self.engine})
        client.register("bank_a", sessions, bind=first)
        client.register("bank_b", sessions, bind=self.engine)
        with client.transaction():
            for end in "rollback", "commit":
                savepoint = client.join("bank_a").begin_nested()
                client.join("bank_a").execute(text(self.debit))
                client.join("bank_b").get(Account, self.account).bal += 30
                client.join("bank_b").flush()
                getattr(savepoint, end)()
        self.assertEqual(self.changes(), (-30, 30))

    def test_savepoint_of_a_session_undoes_a_message(self) -> None:
        # The role cannot read the outbox. A rollback to a savepoint releases the lock of the insert too.
        locks = "SELECT count(*) FROM pg_locks WHERE pid = pg_backend_pid() AND relation = 'gavel.message'::regclass"
        with self.client.transaction() as tx:
            session = tx.join("bank_b")
            for end, remaining in ("rollback", 0), ("commit", 1):
                savepoint = session.begin_nested()
                tx.publish("bank_b", "orders", "1")
                getattr(savepoint, end)()
                self.assertEqual(session.scalar(text(locks)), remaining)
            tx.rollback()

    def test_run_refuses_a_generator(self) -> None:
        def transfer(_: object) -> Any:
            self.withdraw()
            yield
            self.deposit()

        self.assertRaisesRegex(TypeError, "generator", self.client.run, transfer)

    def test_work_after_a_rollback_is_refused_until_the_block_ends(self) -> None:
        with self.client.transaction() as tx:
            connection = tx.join("bank_a")
            tx.rollback()
            self.assertRaisesRegex(gavel.Refused, "has ended", self.deposit)
            self.assertRaisesRegex(gavel.Refused, "has ended", connection.execute, self.debit)
            with self.client.transaction(separate=True):
                self.withdraw()
        self.client.transaction().__enter__().rollback()
        self.deposit()
        self.assertEqual(self.changes(), (-30, 30))

    def test_callee_sees_generated_values_and_may_close_its_session(self) -> None:
        def handle() -> bytes:
            with self.sessions() as own:
                with self.client.transaction() as tx:
                    tx.join("bank_b", own).execute(text(self.credit))
                    own.add(account := Account(id=tx.id))
                return str(account.bal).encode()

        with self.client.transaction():
            self.assertEqual(self.serve(handle).post("/").text, "7")
        self.assertEqual(self.changes(), (0, 30))

    def test_callee_does_not_commit_changes_that_close_discards(self) -> None:
        def handle() -> None:
            with self.sessions() as own:
                with self.client.transaction() as tx:
                    account: Any = tx.join("bank_b", own).get(Account, self.account)
                account.bal = 0

        with self.assertRaisesRegex(gavel.Aborted, "closed"), self.client.transaction():
            self.serve(handle).post("/")
        self.assertEqual(self.changes(), (0, 0))

    def test_callee_does_not_commit_edits_after_its_block(self) -> None:
        def handle() -> None:
            with self.client.transaction() as tx:
                account = tx.join("bank_b").get(Account, self.account)
            account.bal = 0

        handle()
        with self.assertRaisesRegex(gavel.Aborted, "after the handler's block"), self.client.transaction():
            self.serve(handle).post("/")
        self.assertEqual(self.changes(), (0, 0))

    def test_hooks_of_a_callee_wait_until_the_commit_is_applied(self) -> None:
        states, call = ["COMMITTED", "COMMITTING"], self.client._coordinators.call

        def delay(method: str, *args: Any, **kwargs: Any) -> Any:
            response = call(method, *args, **kwargs)
            if method == "GetTransaction" and response["transaction"].get("outcome") == "OUTCOME_COMMITTED":
                response["transaction"]["state"] = f"TRANSACTION_STATE_{states.pop()}"
            return response

        unseen: queue.SimpleQueue[list[str]] = queue.SimpleQueue()
        event.listen(self.sessions, "after_commit", lambda _: unseen.put(states[:]))
        with mock.patch.object(self.client._coordinators, "call", delay):
            with self.client.transaction():
                self.serve(self.deposit).post("/")
            self.assertEqual(unseen.get(), [])

    def test_blocking_dependency_cannot_open_the_block(self) -> None:
        @contextlib.contextmanager
        def dependency() -> Any:
            with self.client.transaction():
                yield

        with self.assertRaisesRegex(RuntimeError, "open the block in the handler"):
            anyio.run(anyio.to_thread.run_sync, dependency().__enter__)
        anyio.run(anyio.to_thread.run_sync, dependency()(self.deposit))
        self.assertEqual(self.changes(), (0, 30))

    def test_block_that_loses_its_context_warns(self) -> None:
        tx = contextvars.copy_context().run(self.client.transaction().__enter__)
        with self.assertLogs("gavel") as logs:
            tx.__exit__(None, None, None)
        self.assertIn("another context", logs.output[0])

    def test_only_detached_work_escapes_or_outlives_the_block(self) -> None:
        with self.assertRaises(KeyError), self.client.transaction():
            late = contextvars.copy_context()
            with gavel.detached():
                self.withdraw()
                independent = contextvars.copy_context()
            self.assertRaisesRegex(ValueError, "another client", gavel.connect().transaction().__enter__)
            self.assertRaisesRegex(gavel.Refused, "detached", self.client.execute)
            raise KeyError
        self.assertRaisesRegex(gavel.Refused, "has ended", late.run, self.deposit)
        independent.run(self.deposit)
        self.assertEqual(self.changes(), (-30, 30))

    def test_child_process_does_not_join(self) -> None:
        with self.client.transaction():
            child = multiprocessing.get_context("fork").Process(
                target=lambda: self.assertRaises(gavel.Refused, self.deposit)
            )
            child.start()
            child.join()
        self.assertEqual(child.exitcode, 0)

    def test_inner_block_cannot_commit(self) -> None:
        with self.assertRaises(gavel.Aborted), self.client.transaction():
            with self.client.transaction() as inner:
                self.withdraw()
                inner.commit()
            with self.client.transaction() as inner:
                inner.rollback()
        self.assertEqual(self.changes(), (0, 0))

    def test_next_block_does_not_join_an_abandoned_or_ended_one(self) -> None:
        self.client.transaction().__enter__()
        self.withdraw()
        with self.client.transaction() as tx:
            contextvars.copy_context().run(tx.commit)
        self.deposit()
        self.assertEqual(self.changes(), (-30, 30))

    def test_blocks_of_sqlalchemy_are_not_committed(self) -> None:
        blocks: Any = self.sessions.begin, self.engine.begin
        for begin in blocks:
            with begin() as outer:
                outer.execute(text(self.credit))
                with self.assertRaisesRegex(ValueError, "outer block"), self.client.transaction() as tx:
                    tx.join("bank_b", outer)
        self.assertEqual(self.changes(), (0, 60))

    def test_error_has_the_details_of_the_library_and_can_be_pickled(self) -> None:
        pool, other = psycopg2.pool.SimpleConnectionPool(0, 1, A), gavel.connect()
        other.register("bank_a", pool)
        for client, kind in (self.client, psycopg.errors.UniqueViolation), (other, psycopg2.IntegrityError):
            with self.assertRaises(kind) as caught, client.transaction():
                client.join("bank_a").cursor().execute("INSERT INTO seat VALUES (%s), (%s)", [self.account] * 2)
            error: Any = caught.exception
            self.assertEqual((error.diag.table_name, error.resource), ("seat", "bank_a"))
            self.assertEqual(pickle.loads(pickle.dumps(error)).sqlstate, "23505")

    def test_hooks_of_a_callee_see_the_outcome_of_the_caller(self) -> None:
        signals: queue.SimpleQueue[str] = queue.SimpleQueue()
        event.listen(self.sessions, "after_commit", lambda _: signals.put("commit"))
        event.listen(self.sessions, "after_rollback", lambda _: signals.put("rollback"))
        for outcome in "commit", "rollback":
            with self.client.transaction() as tx:
                self.serve(self.deposit).post("/")
                self.assertTrue(signals.empty())
                getattr(tx, outcome)()
            self.assertEqual(signals.get(), outcome)
        self.assertEqual(self.changes(), (0, 30))

    def test_callee_refuses_what_it_cannot_vote_on(self) -> None:
        in_test_mode = gavel.connect()
        for status, web in (
            (409, self.serve(self.deposit, [("Content-Type", "application/grpc-web")])),
            (500, self.serve(lambda: bytes(33 << 20))),
            (503, self.serve(self.deposit, client=in_test_mode)),
        ):
            with gavel.testing.local_commits(in_test_mode), self.assertRaises(gavel.Aborted), self.client.transaction():
                self.withdraw()
                self.assertEqual(web.post("/").status_code, status)
        self.assertEqual(self.changes(), (0, 0))

    def test_callee_has_the_isolation_of_its_middleware(self) -> None:
        def read_level() -> Any:
            with self.client.transaction(isolation="repeatable read") as tx:
                return tx.join("bank_b").scalar(text("SHOW transaction_isolation")).encode()

        with self.client.transaction():
            self.assertEqual(self.serve(read_level, isolation="repeatable read").post("/").text, "repeatable read")

    def test_global_isolation_needs_barriers_at_the_callee(self) -> None:
        with self.assertRaises(gavel.Aborted), self.client.transaction(global_isolation="read committed"):
            self.serve(self.deposit).post("/")
        self.client = gavel.connect(global_isolation="read committed")
        self.client.register("bank_a", self.pool)
        self.client.register("bank_b", self.sessions)
        with self.client.transaction():
            self.serve(self.deposit).post("/")
            self.withdraw()
        self.assertEqual(self.changes(), (-30, 30))


class RegisteredAsyncio(Banks, unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        self.pool = await asyncpg.create_pool(A, min_size=0, max_size=1)
        engine = create_async_engine(url(B, "asyncpg"), pool_size=1, max_overflow=0, pool_pre_ping=True)
        self.client = gavel.connect()
        self.client.register("bank_a", self.pool)
        self.engine = engine
        self.client.register("bank_b", async_sessionmaker(engine))
        self.addAsyncCleanup(self.pool.close)  # It waits for a connection that has leaked.
        self.addAsyncCleanup(engine.dispose)

    async def transfer(self) -> None:
        async with self.client.transaction():
            a, b, *again = await asyncio.gather(*map(self.client.join, NAMES * 2))
            self.assertEqual(again, [a, b])
            await asyncio.gather(a.execute(self.debit), b.execute(text(self.credit)))

    async def test_block_that_ends_during_an_inner_block_leaks_nothing(self) -> None:
        await self.transfer()
        for turns in range(1, 30):
            with self.assertRaisesRegex(gavel.Aborted, "still running"):
                async with self.client.transaction(*NAMES):
                    inner = asyncio.ensure_future(self.transfer_and_wait())
                    for _ in range(turns):
                        await asyncio.sleep(0)
            inner.cancel()
            await asyncio.gather(inner, return_exceptions=True)
        await self.transfer()
        self.assertEqual(self.changes(), (-60, 60))

    async def transfer_and_wait(self) -> None:
        async with self.client.transaction():
            await self.transfer()
            await asyncio.Future()

    async def test_unjoined_connection_can_only_be_closed(self) -> None:
        async with self.engine.connect() as connection:
            await connection.execute(text("SELECT 1"))
            raw: Any = (await connection.get_raw_connection()).driver_connection
            with self.assertRaisesRegex(gavel.Refused, "client.join"):
                async with self.client.transaction():
                    await raw.execute(self.credit)
            async with self.client.transaction():
                await connection.close()
                await self.transfer()
        self.assertEqual(self.changes(), (-30, 30))

    async def test_work_after_a_rollback_is_refused_until_the_block_ends(self) -> None:
        async with self.client.transaction() as tx:
            await tx.rollback()
            with self.assertRaisesRegex(gavel.Refused, "has ended"):
                await self.pool.execute(self.debit)
        await self.transfer()
        self.assertEqual(self.changes(), (-30, 30))

    async def test_timeout_ends_the_wait_for_the_pool(self) -> None:
        async with self.pool.acquire():
            with self.assertRaisesRegex(gavel.Aborted, "timeout"):
                async with self.client.transaction(timeout=0.05):
                    await self.client.join("bank_a")

    async def test_error_after_the_response_rolls_back(self) -> None:
        async def app(_: object, __: object, send: Any) -> None:
            await self.transfer()
            await send({"type": "http.response.start", "status": 200})
            await send({"type": "http.response.body"})
            raise KeyError

        service = httpx.ASGITransport(gavel.asgi.Middleware(app, self.client), raise_app_exceptions=False)
        with self.assertRaisesRegex(gavel.Aborted, "KeyError"):
            async with (
                httpx.AsyncClient(transport=gavel.httpx.AsyncTransport(service)) as web,
                self.client.transaction(),
            ):
                await web.post("http://service")
        self.assertEqual(self.changes(), (0, 0))


class TestMode(Banks):
    def test_pytest_runs_in_parallel_without_a_coordinator(self) -> None:
        command = [
            sys.executable,
            "-m",
            "pytest",
            "-qp",
            "no:cacheprovider",
            str(Path(__file__).with_name("pytest_suite.py")),
        ]
        with socket.socket() as unserved, contextlib.ExitStack() as stack:
            unserved.bind(("127.0.0.1", 0))
            environment = {
                **os.environ,
                "GAVEL_URL": f"http://127.0.0.1:{unserved.getsockname()[1]}",
                "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
            }
            workers = [stack.enter_context(subprocess.Popen(command, env=environment)) for _ in range(2)]
            self.assertEqual([worker.wait() for worker in workers], [0, 0])

    def test_program_without_a_test_runner_cannot_turn_it_on(self) -> None:
        program = "import gavel.testing\nwith gavel.testing.local_commits(gavel.connect()): pass"
        result = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
        self.assertIn("only runs under pytest or unittest", result.stderr)

    def test_lock_excludes_other_holders(self) -> None:
        client = gavel.connect()
        with gavel.testing.local_commits(client):
            for _ in range(2):
                with client.lock("report"):
                    self.assertRaises(gavel.LockHeld, contextvars.Context().run, client.lock("report").__enter__)
