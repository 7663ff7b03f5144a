"""The drivers at a delegate without slots, which is bank_a. integration/clients has the rows of all languages."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

import asyncpg
import psycopg
import psycopg2
from banks import NAMES, A, B, Banks
from wire import Wire

import gavel
import gavel.psycopg2
import gavel.testing
from gavel._postgres import branch_sql as sql
from gavel._transport.responses import REQUEST_GRANT

DRIVERS = ("psycopg", "psycopg-asyncio", "psycopg2", "psycopg2-plain", "asyncpg")
WARM_RUNS = 8
HIDDEN_LOSS = "DO $$BEGIN EXECUTE 'DEALLOCATE ALL'; END$$"
# COMMIT runs the query of such a cursor.
AT_COMMIT = "DECLARE held CURSOR WITH HOLD FOR SELECT {}".format
LOCK = 7440_7441
WAIT = f"pg_advisory_xact_lock_shared({LOCK})"


class SoftTimeLimit(Exception):
    pass


class Delegate(Banks):
    def setUp(self) -> None:
        super().setUp()
        self.debit, self.credit = (text.replace("30 WHERE", "1 WHERE") for text in (self.debit, self.credit))
        self.client = self.enterContext(gavel.connect())
        self.runner = self.enterContext(asyncio.Runner())

    def connect(self, driver: str, dsn: str) -> Any:
        connection: Any
        if driver == "asyncpg":
            connection = self.runner.run(asyncpg.connect(dsn))
            self.addCleanup(connection.terminate)
        elif driver == "psycopg-asyncio":
            connection = self.runner.run(psycopg.AsyncConnection.connect(dsn))
            self.addCleanup(lambda: self.runner.run(connection.close()))
        else:
            factory = gavel.psycopg2.Connection if driver == "psycopg2" else None
            connection = psycopg.connect(dsn) if driver == "psycopg" else psycopg2.connect(dsn, factory)
            self.addCleanup(connection.close)
        return connection

    def create_transfer(self, driver: str, first: str = A) -> Callable[..., None]:
        """Returns a function that makes a transfer, with further statements at the delegate."""
        a, b = self.connect(driver, first), self.connect(driver, B)

        def transfer(*more: str) -> None:
            if "async" in driver:
                self.runner.run(self.transfer_async(a, b, *more))
                return
            with self.client.transaction(*NAMES, timeout=3600) as tx:
                tx.join("bank_b", b).cursor().execute(self.credit)
                tx.join("bank_a", a).cursor().execute("; ".join([self.debit, *more]))

        return transfer

    async def transfer_async(self, a: Any, b: Any, *more: str) -> None:
        async with self.client.transaction(*NAMES) as self.tx:
            await (await self.tx.join("bank_a", a)).execute("; ".join([self.debit, *more]))
            await (await self.tx.join("bank_b", b)).execute(self.credit)

    @contextlib.contextmanager
    def after_grant(self, act: Callable[[], object]) -> Iterator[None]:
        call = self.client._coordinators.call

        def intercepted(method: str, *args: Any, **kwargs: Any) -> Any:
            response = call(method, *args, **kwargs)
            if method == REQUEST_GRANT:
                act()
            return response

        with mock.patch.object(self.client._coordinators, "call", intercepted):
            yield

    @contextlib.contextmanager
    def while_waiting(self, act: Callable[[], object]) -> Iterator[None]:
        """Calls a function in another thread when a statement has reached WAIT, and then ends that wait."""
        waiters = f"SELECT FROM pg_locks WHERE objid = {LOCK} AND NOT granted"

        def watch() -> None:
            with holder:
                while not (holder.execute(waiters).rowcount or has_ended.wait(0.01)):
                    pass
                if not has_ended.is_set():
                    act()

        has_ended, holder = threading.Event(), psycopg.connect(A)
        holder.execute(f"SELECT pg_advisory_xact_lock({LOCK})")
        with ThreadPoolExecutor() as threads:
            watcher = threads.submit(watch)
            try:
                yield
            finally:
                has_ended.set()
                watcher.result()

    def expect_doubt(self, error: type[BaseException], transfer: Callable[..., None], moment: Any) -> None:
        """The interruption follows the COMMIT. The other bank must commit long before the timeout."""
        with mock.patch.object(sql, "AFTER_DELEGATE", f"SELECT '0/0', {WAIT}::text"), moment:
            with self.assertRaises(gavel.InDoubt if issubclass(error, Exception) else error) as raised:
                transfer()
        doubt = raised.exception if isinstance(raised.exception, gavel.InDoubt) else raised.exception.__cause__
        assert isinstance(doubt, gavel.InDoubt) and doubt.id
        self.client.wait(doubt.id, patience=20)

    def expect_transfers(self, count: int) -> None:
        self.assertEqual(self.changes(), (-count, count))


class Statements(Delegate):
    def test_delegate_needs_two_messages(self) -> None:
        wire = self.enterContext(Wire(A))
        transfer = self.create_transfer("psycopg", wire.dsn)
        for _ in range(WARM_RUNS * 2):
            wire.take_words()
            transfer("NOTIFY jobs")
        self.assertEqual(
            wire.take_words(), "BEGIN DECLARE EXECUTE, UPDATE NOTIFY, SET EXECUTE, CLOSE EXECUTE COMMIT SELECT"
        )

    def test_lost_plans_do_not_fail_the_commit(self) -> None:
        for driver in DRIVERS:
            transfer = self.create_transfer(driver)
            for _ in range(WARM_RUNS):
                transfer()
            transfer("DEALLOCATE ALL" if driver in DRIVERS[:2] else HIDDEN_LOSS)
            transfer()
        self.expect_transfers(len(DRIVERS) * (WARM_RUNS + 2))

    def test_role_without_access_has_plans_too(self) -> None:
        for driver in DRIVERS:
            transfer = self.create_transfer(driver)
            for _ in range(WARM_RUNS):
                transfer("SET ROLE tenant")
        self.expect_transfers(len(DRIVERS) * WARM_RUNS)

    def test_temporary_table_works_behind_a_pooler(self) -> None:
        for driver in DRIVERS:
            transfer = self.create_transfer(driver, os.environ["POOLED_A"])
            for _ in range(WARM_RUNS):
                transfer("CREATE TEMPORARY TABLE scratch ON COMMIT DROP AS SELECT 1")
        self.expect_transfers(len(DRIVERS) * WARM_RUNS)

    def test_error_of_commit_keeps_its_sqlstate(self) -> None:
        for driver in DRIVERS:
            transfer = self.create_transfer(driver)
            for code in "23505", "22012", "40001":
                with self.assertRaises(gavel.Aborted) as raised:
                    transfer(AT_COMMIT(f"refuse('{code}')"))
                self.assertEqual((raised.exception.sqlstate, raised.exception.retryable), (code, code == "40001"))
            transfer()
        self.expect_transfers(len(DRIVERS))

    def test_error_after_commit_is_no_rollback(self) -> None:
        for driver in DRIVERS:
            transfer = self.create_transfer(driver)
            with mock.patch.object(sql, "AFTER_DELEGATE", "SELECT refuse('57014')"), self.assertLogs("gavel"):
                transfer()
            transfer()
        self.expect_transfers(2 * len(DRIVERS))

    def test_test_mode_needs_no_grant(self) -> None:
        transfer = self.create_transfer("psycopg")
        with gavel.testing.local_commits(self.client), self.after_grant(self.fail):
            transfer("NOTIFY jobs")
        self.expect_transfers(1)

    def test_error_without_slots_names_the_cause(self) -> None:
        a = self.connect("psycopg", A)
        with self.assertRaisesRegex(psycopg.Error, "the program prepares it: .* restart"):
            with self.client.transaction(*NAMES) as tx:
                a.execute("; ".join([*tx.begin_statements("bank_a"), self.debit, *tx.prepare_statements("bank_a")]))
        a.rollback()
        with self.assertRaisesRegex(gavel.Aborted, "it is read-only, .* restart"):
            self.create_transfer("psycopg")("SET TRANSACTION READ ONLY")
        self.expect_transfers(0)


class Interruptions(Delegate):
    def cancel_at(self, driver: str, moment: Any, *more: str) -> bool:
        """Cancels a transfer's task at `after_grant` or `while_waiting`. Reports whether it has committed."""
        a, b, loop = self.connect(driver, A), self.connect(driver, B), self.runner.get_loop()

        def cancel() -> None:
            loop.call_soon_threadsafe(task.cancel)
            while not self.tx._committer.scope.has_failed():
                time.sleep(0.01)
            time.sleep(0.5)  # The watchdog gets its turn.

        task = loop.create_task(self.transfer_async(a, b, *more))
        with moment(cancel):
            self.assertRaises(asyncio.CancelledError, loop.run_until_complete, task)
        return self.tx.committed

    def test_cancellation_before_the_marker_rolls_back(self) -> None:
        for driver in "asyncpg", "psycopg-asyncio":
            self.assertFalse(self.cancel_at(driver, self.after_grant))
        self.expect_transfers(0)

    def test_cancellation_does_not_reach_the_commit(self) -> None:
        for driver in "asyncpg", "psycopg-asyncio":
            self.assertTrue(self.cancel_at(driver, self.while_waiting, AT_COMMIT(WAIT)))
        self.expect_transfers(2)

    def test_interrupt_before_the_marker_rolls_back(self) -> None:
        with self.after_grant(mock.Mock(side_effect=KeyboardInterrupt)):
            self.assertRaises(KeyboardInterrupt, self.create_transfer("psycopg"))
        self.expect_transfers(0)

    def test_interrupted_commit_is_in_doubt(self) -> None:
        self.addCleanup(signal.signal, signal.SIGUSR1, signal.getsignal(signal.SIGUSR1))
        for error in KeyboardInterrupt, SoftTimeLimit:
            for driver in "psycopg", "psycopg2":
                signal.signal(signal.SIGUSR1, mock.Mock(side_effect=error))
                moment = self.while_waiting(lambda: os.kill(os.getpid(), signal.SIGUSR1))
                self.expect_doubt(error, self.create_transfer(driver), moment)
        self.expect_transfers(4)
