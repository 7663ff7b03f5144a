"""Blocks with an idempotency key."""

from __future__ import annotations

import asyncio
import contextlib
import pickle
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from banks import NAMES, A, B, Banks
from psycopg_pool import ConnectionPool

import gavel
import gavel.testing


class IdempotencyKeys(Banks):
    def setUp(self) -> None:
        super().setUp()
        self.client = self.enterContext(gavel.connect())
        for name, dsn in zip(NAMES, (A, B)):
            self.client.register(name, self.enterContext(ConnectionPool(dsn, min_size=1)))
        self.key: dict[str, Any] = {"idempotency_key": self.account, "idempotency_body": "x" * 5000}
        self.runs = 0

    def transfer(self, tx: gavel.Transaction) -> None:
        self.runs += 1
        tx.join("bank_a").execute(self.debit)
        tx.join("bank_b").execute(self.credit)

    def test_committed_key_runs_nothing_even_at_one_database(self) -> None:
        with self.client.transaction("bank_a", **self.key) as first:
            first.join("bank_a").execute(self.debit)
        with self.assertRaises(gavel.AlreadyCommitted) as caught, self.client.transaction("bank_a", **self.key) as tx:
            self.transfer(tx)
        self.assertEqual(pickle.loads(pickle.dumps(caught.exception)).id, first.id)
        with self.assertRaises(gavel.AlreadyCommitted):
            asyncio.run(self.client.run_async(lambda _: self.fail("the work ran"), **self.key))
        self.assertEqual((self.runs, self.changes()), (0, (-30, 0)))

    def test_concurrent_callers_commit_once(self) -> None:
        client, transfer, order_id, body = self.client, self.transfer, self.account, b"30"

        def handle(_: int) -> None:
            with contextlib.suppress(gavel.AlreadyCommitted):
                client.run(transfer, "bank_a", "bank_b", idempotency_key=order_id, idempotency_body=body)

        with ThreadPoolExecutor(4) as threads:
            list(threads.map(handle, range(8)))
        self.assertEqual((self.runs, self.changes()), (1, (-30, 30)))

    def test_rollback_frees_the_key_for_a_retry(self) -> None:
        def work(tx: gavel.Transaction) -> None:
            self.transfer(tx)
            if self.runs < 3:
                sql = "SELECT refuse('40001')" if self.runs == 1 else "INSERT INTO conflict DEFAULT VALUES"
                tx.join("bank_b").execute(sql)

        self.client.run(work, *NAMES, **self.key)
        self.assertEqual((self.runs, self.changes()), (3, (-30, 30)))

    def test_test_mode_checks_keys_as_the_coordinator_does(self) -> None:
        for mode in gavel.testing.rollback(self.client), gavel.testing.rollback(self.client), contextlib.nullcontext():
            with mode:
                self.client.run(self.transfer, **self.key)
                self.assertRaises(gavel.AlreadyCommitted, self.client.run, self.transfer, **self.key)
                with self.assertRaises(gavel.Refused) as caught:
                    self.client.run(self.transfer, idempotency_key=self.account, idempotency_body="other")
                self.assertEqual(caught.exception.reason, "IDEMPOTENCY_KEY_REUSED")
        self.assertEqual((self.runs, self.changes()), (3, (-30, 30)))

    def test_inner_block_can_only_repeat_the_key(self) -> None:
        with self.client.transaction(**self.key):
            self.client.run(self.transfer, **self.key)
            self.assertRaisesRegex(ValueError, "outermost", self.client.run, self.transfer, idempotency_key="other")
        self.assertEqual(self.changes(), (-30, 30))

    def test_invalid_keys_are_rejected(self) -> None:
        for key in None, "", "é" * 128:
            self.assertRaises(ValueError, self.client.transaction, idempotency_key=key, idempotency_body=b"x")
