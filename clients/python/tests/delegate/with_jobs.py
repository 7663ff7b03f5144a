"""The job queue of jobs.py at a delegate without slots."""

from __future__ import annotations

import contextlib
import unittest
import uuid
from collections.abc import Callable, Iterator
from concurrent import futures
from typing import Any
from unittest import mock

import psycopg
from delegate.jobs import LISTEN, A, B, has_invoice, place_order, wait_for_commits
from django.db import connections, transaction

from gavel._transport.service import TransactionService


class Jobs(unittest.TestCase):
    def setUp(self) -> None:
        self.order = uuid.uuid4().hex
        self.listener = self.enterContext(psycopg.connect(A, autocommit=True))
        self.listener.execute(LISTEN)
        self.listener.execute("LISTEN flushed")

    def count_effects(self) -> tuple[int, int]:
        """Returns the order's jobs, and the notifications since the last call. They arrive in commit order."""
        channels: list[str] = []
        with psycopg.connect(A, autocommit=True) as observer:
            observer.execute("NOTIFY flushed")
            jobs = observer.execute("SELECT FROM procrastinate_jobs WHERE args->>'order' = %s", [self.order]).rowcount
        while "flushed" not in channels:
            channels += [heard.channel for heard in self.listener.notifies(stop_after=1)]
        return jobs, len(channels) - 1

    @contextlib.contextmanager
    def before_call(self, method: str, act: Callable[[], None]) -> Iterator[None]:
        call = getattr(TransactionService, method)

        def intercepted(*args: Any, **kwargs: Any) -> Any:
            patch.stop()
            act()
            return call(*args, **kwargs)

        patch = mock.patch.object(TransactionService, method, intercepted)
        patch.start()
        yield
        self.assertIs(getattr(TransactionService, method), call, f"the commit has not called {method}")

    def test_listener_hears_only_a_commit(self) -> None:
        with self.assertRaises(PermissionError), transaction.atomic():
            place_order(self.order)
            raise PermissionError
        self.assertEqual((self.count_effects(), has_invoice(self.order)), ((0, 0), False))
        with self.before_call("request_grant", lambda: self.assertEqual(self.count_effects(), (0, 0))):
            place_order(self.order)
        self.assertEqual((self.count_effects(), has_invoice(self.order)), ((1, 1), True))

    def test_task_that_waits_finds_the_invoice(self) -> None:
        def run_task() -> bool:
            try:
                wait_for_commits()
                return has_invoice(self.order)
            finally:
                connections.close_all()

        def start_task() -> None:
            self.assertEqual(self.count_effects(), (1, 1))
            with psycopg.connect(B) as billing:
                self.assertEqual(billing.execute("SELECT FROM ledger WHERE transfer = %s", [self.order]).rowcount, 0)
            tasks.append(threads.submit(run_task))
            futures.wait(tasks, timeout=1)  # A task that does not wait ends now.

        tasks: list[futures.Future[bool]] = []
        with futures.ThreadPoolExecutor() as threads, self.before_call("commit", start_task):
            place_order(self.order)
        self.assertTrue(tasks[0].result())
