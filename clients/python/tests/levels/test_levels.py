"""Snapshot isolation and serializable transactions across databases. BANK_A_ADMIN is an administrator's address."""

from __future__ import annotations

import contextlib
import os
import queue
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

import httpx
import psycopg
import runners
from banks import NAMES, A, Banks
from runners import Ask, Work

import gavel
import gavel.httpx
import gavel.testing
import gavel.wsgi
from gavel._core.options import SNAPSHOT_LEVELS
from gavel._errors import warn_once
from gavel._transport.responses import CallError


class Levels(Banks):
    open_runner = staticmethod(runners.open_psycopg)
    client: gavel.Client
    transact: Any
    transact_as_rival: Any

    @classmethod
    def setUpClass(cls) -> None:
        stack = contextlib.ExitStack()
        cls.addClassCleanup(stack.close)
        cls.client, rival = (stack.enter_context(gavel.connect(global_isolation="serializable")) for _ in range(2))
        cls.transact = staticmethod(stack.enter_context(cls.open_runner(cls.client)))
        cls.transact_as_rival = staticmethod(stack.enter_context(runners.open_psycopg(rival)))

    def setUp(self) -> None:
        super().setUp()
        self.read = f"SELECT bal FROM acct WHERE id = '{self.account}'"

    def commit_rival(self, work: Work) -> None:
        with gavel.detached():
            self.transact_as_rival(work)

    def transfer(self, a: Ask, b: Ask) -> None:
        a(self.debit)
        b(self.credit)

    def add_balances(self, a: Ask, b: Ask) -> Any:
        return a(self.read) + b(self.read)

    def expect_state(self, code: str, work: Work, **options: Any) -> None:
        with self.assertRaises(Exception) as caught:
            self.transact(work, **options)
        if gavel._errors.sqlstate(caught.exception) != code:
            raise caught.exception
        self.assertEqual(gavel.retryable(caught.exception), code == "40001")

    def edit_responses(self, method: str, edit: Callable[[Any], object]) -> Any:
        original = self.client._coordinators.call

        def call(name: str, *args: Any, **kwargs: Any) -> Any:
            response = original(name, *args, **kwargs)
            if name == method:
                edit(response)
            return response

        self.client._service.prefetched.close()
        return mock.patch.object(self.client._coordinators, "call", call)

    def run_more_callers_than_connections(self) -> None:
        def call(_: int) -> Any:
            while True:
                try:
                    self.transact(self.transfer)
                    break
                except Exception as error:
                    if gavel._errors.sqlstate(error) != "40001":
                        raise
            return self.transact(self.add_balances, read_only=True)

        with ThreadPoolExecutor(8) as callers:
            self.assertEqual(set(callers.map(call, range(8))), {2000})
        self.assertEqual(self.changes(), (-240, 240))


class TestPsycopg(Levels):
    def test_each_level_commits(self) -> None:
        self.transact(self.transfer)
        for level in SNAPSHOT_LEVELS:
            self.transact(self.transfer, global_isolation=level)
        self.assertEqual(self.changes(), (-120, 120))

    def test_write_skew_fails(self) -> None:
        def withdraw(a: Ask, b: Ask) -> None:
            b(self.read)
            self.commit_rival(lambda a, b: (a(self.read), b(self.debit)))
            a(self.debit)

        self.expect_state("40001", withdraw)
        self.assertEqual(self.changes(), (0, -30))

    def test_job_that_was_already_queued_is_not_lost(self) -> None:
        job = f"{self.account}-job"
        enqueue = f"INSERT INTO acct VALUES ('{job}', 0) ON CONFLICT DO NOTHING"

        def edit(a: Ask, b: Ask) -> None:
            a(enqueue)
            self.commit_rival(lambda a, b: (a(f"DELETE FROM acct WHERE id = '{job}'"), b(self.debit)))
            b(self.credit)

        self.transact(lambda a, _: a(enqueue))
        self.expect_state("40001", edit)

    def test_report_sees_no_half_transfer_and_has_no_conflict(self) -> None:
        def report(a: Ask, b: Ask) -> None:
            first = a(self.read)
            self.commit_rival(self.transfer)
            b("SET LOCAL lock_timeout = '60s'")
            b("LOCK TABLE acct IN ACCESS SHARE MODE")  # At other levels, the branch would begin again.
            self.assertEqual(first + b(self.read), 2000)

        for level in SNAPSHOT_LEVELS:
            self.transact(report, global_isolation=level, read_only=True)
        self.transact(report, global_isolation="strict")
        self.expect_state("40001", report)

    def test_reader_cannot_write(self) -> None:
        self.expect_state("25006", self.transfer, read_only=True)
        self.expect_state("25001", lambda a, _: a("SET TRANSACTION READ WRITE"), read_only=True)

    def test_failed_import_is_retryable(self) -> None:
        for change in {"name": "00000001-00000000-9"}, {"text": "1:1:"}:

            def edit(response: Any, change: dict[str, str] = change) -> None:
                response["snapshots"][1].update(change)

            with self.edit_responses("OpenSnapshots", edit):
                self.expect_state("40001", self.transfer)
        self.transact(self.transfer)
        self.assertEqual(self.changes(), (-30, 30))

    def test_missing_setup_names_the_cure(self) -> None:
        changes = {
            "ALTER FUNCTION gavel.insert_mark RENAME TO old": "ALTER FUNCTION gavel.old RENAME TO insert_mark",
            "REVOKE USAGE ON SCHEMA gavel FROM app": "GRANT USAGE ON SCHEMA gavel TO app",
        }
        with psycopg.connect(os.environ["BANK_A_ADMIN"], autocommit=True) as admin:
            for change, undo in changes.items():
                admin.execute(change)
                try:
                    self.assertRaisesRegex(gavel.Aborted, "gavel init", self.transact, self.transfer)
                finally:
                    admin.execute(undo)
        self.assertEqual(self.changes(), (0, 0))


class TestPsycopg2(TestPsycopg):
    open_runner = staticmethod(runners.open_unregistered_psycopg2)

    def test_lock_needs_registered_pools(self) -> None:
        with self.client.lock(self.account):
            self.assertRaisesRegex(ValueError, "client.register", self.transact, self.transfer)

    def test_open_transaction_cannot_join(self) -> None:
        with psycopg.connect(A) as a, self.assertRaisesRegex(ValueError, "before its first statement"):
            a.execute(self.read)
            with self.client.transaction(*NAMES) as tx:
                tx.join(NAMES[0], a)

    def test_lease_ends_after_the_last_import_or_the_block(self) -> None:
        sent: queue.SimpleQueue[None] = queue.SimpleQueue()
        original, leases = self.client._coordinators.notify, []

        def notify(method: str, request: Any, timeout: float) -> None:
            original(method, request, timeout)
            if request.get("lease") in leases:
                sent.put(None)

        with self.edit_responses("OpenSnapshots", lambda response: leases.append(response["lease"])):
            with mock.patch.object(self.client._coordinators, "notify", notify):
                self.transact(lambda a, b: (self.add_balances(a, b), sent.get(timeout=60)))
                self.transact(lambda a, _: a(self.debit))
                sent.get(timeout=60)


class TestAsyncpg(TestPsycopg):
    open_runner = staticmethod(runners.open_asyncpg)


class TestSessionFactory(TestPsycopg):
    open_runner = staticmethod(runners.open_session_factory)


class TestSession(TestPsycopg):
    open_runner = staticmethod(runners.open_session)
    test_more_callers_than_connections_finish = Levels.run_more_callers_than_connections


class TestAsyncSession(TestPsycopg):
    open_runner = staticmethod(runners.open_async_session)


class TestDjango(TestPsycopg):
    open_runner = staticmethod(runners.open_unregistered_django)


class TestDjangoEngine(TestPsycopg):
    open_runner = staticmethod(runners.open_django_engine)
    test_more_callers_than_connections_finish = Levels.run_more_callers_than_connections


class TestRules(Levels):
    test_more_callers_than_connections_finish = Levels.run_more_callers_than_connections

    def test_sole_branch_is_validated(self) -> None:
        with self.assertRaises(psycopg.errors.SerializationFailure), self.client.transaction(NAMES[0]) as tx:
            tx.join(NAMES[0]).execute(self.read)
            self.commit_rival(self.transfer)

    def test_each_level_requests_its_snapshots(self) -> None:
        with mock.patch.object(self.client._coordinators, "call", wraps=self.client._coordinators.call) as calls:
            for level in SNAPSHOT_LEVELS:
                self.transact(self.add_balances, global_isolation=level)
            self.transact(self.add_balances, read_only=True)
        requested = [call.args[1]["level"] for call in calls.call_args_list if call.args[0] == "OpenSnapshots"]
        levels = "REPEATABLE_READ", "STRICT", "SERIALIZABLE", "SERIALIZABLE_READ_ONLY"
        self.assertEqual(requested, [f"SNAPSHOT_LEVEL_{level}" for level in levels])

    def test_work_under_a_lock_commits(self) -> None:
        with self.client.lock(self.account):
            self.transact(self.transfer)
            self.assertEqual(self.transact(self.add_balances, read_only=True), 2000)

    def test_invalid_options_are_refused(self) -> None:
        cases: dict[str, Any] = {
            "at SERIALIZABLE": {"isolation": "repeatable read"},
            "read_only needs": {"global_isolation": "none", "read_only": True},
            "must be one of": {"global_isolation": "snapshot"},
        }
        for advice, options in cases.items():
            self.assertRaisesRegex(ValueError, advice, self.transact, self.transfer, **options)
        self.assertRaisesRegex(ValueError, "names of all databases", self.client.run, print)
        self.assertRaisesRegex(ValueError, "execute has no", self.client.execute, gavel.Statement(NAMES[0], self.debit))

    def test_inner_block_needs_the_guarantees_of_the_outer_block(self) -> None:
        with self.client.transaction(*NAMES, global_isolation="strict"):
            self.transact(self.transfer)
            self.transact(self.transfer, global_isolation="repeatable read")
            for level in "read committed", "serializable":
                self.assertRaisesRegex(ValueError, "lacks global", self.transact, self.transfer, global_isolation=level)
            self.assertRaisesRegex(ValueError, "lacks read_only", self.transact, self.transfer, read_only=True)
        self.assertEqual(self.changes(), (-60, 60))

    def test_work_without_a_snapshot_fails_the_transaction(self) -> None:
        http = httpx.Client(transport=gavel.httpx.Transport(httpx.MockTransport(lambda _: httpx.Response(200))))
        cases: dict[str, Callable[[], object]] = {
            "has no snapshot": lambda: tx.join(NAMES[1]),
            "use tx.join": lambda: tx.begin_statements(NAMES[1]),
            "another service": lambda: http.get("http://service.invalid"),
        }
        for advice, work in cases.items():
            with self.assertRaisesRegex(gavel.Aborted, advice), self.client.transaction(NAMES[0]) as tx:
                tx.join(NAMES[0]).execute(self.debit)
                self.assertRaises(gavel.Aborted, work)
        self.assertEqual(self.changes(), (0, 0))

    def test_called_service_is_refused(self) -> None:
        application: Any = gavel.wsgi.Middleware(mock.Mock(side_effect=AssertionError), self.client)
        with httpx.Client(transport=httpx.WSGITransport(application)) as http:
            response = http.get("http://service.invalid", headers={"Gavel-Transaction-Id": str(uuid.uuid4())})
        self.assertIn("a called service cannot", response.text)

    def test_writer_needs_validation_of_every_branch(self) -> None:
        with self.edit_responses("BeginTransaction", lambda response: response["branches"][1].update(readOnly=True)):
            self.assertRaisesRegex(gavel.Aborted, "read-only resource", self.transact, self.transfer)

    def test_unavailable_snapshots_are_retryable(self) -> None:
        for reason in "READ_EXPIRED", "RESOURCE_UNAVAILABLE":
            with self.edit_responses("OpenSnapshots", mock.Mock(side_effect=CallError("", info={"reason": reason}))):
                self.expect_state("40001", self.transfer)

    def test_test_mode_needs_no_coordinator(self) -> None:
        self.client._service.prefetched.close()
        with mock.patch.object(self.client._coordinators, "call", side_effect=AssertionError):
            for fixture in gavel.testing.rollback, gavel.testing.local_commits:
                with fixture(self.client):
                    self.transact(self.transfer)
                    self.assertEqual(self.transact(self.add_balances, read_only=True), 2000)
        self.assertEqual(self.changes(), (-30, 30))

    def test_local_level_warns_once_across_databases(self) -> None:
        warn_once.cache_clear()
        local: Any = {"isolation": "serializable", "global_isolation": "none"}
        with self.assertLogs("gavel") as logs:
            self.transact(self.transfer)
            self.client.run(lambda tx: tx.join(NAMES[0]), *NAMES, **local)
            self.assertEqual(logs.output, [])
            for _ in range(2):
                self.transact(self.transfer, **local)
        self.assertEqual(['global_isolation="serializable"' in line for line in logs.output], [True])
