"""The end of a wait for a blocking pool."""

from __future__ import annotations

import queue
import unittest
from unittest import mock

import gavel
from gavel._core.pool_wait import PoolWait
from gavel._scope import Scope, State


class PoolWaitTest(unittest.TestCase):
    def test_late_connection_returns_to_its_pool(self) -> None:
        scope = Scope(mock.Mock(), (), asynchronous=False)
        scope.state, scope.committer = State.OPEN, mock.Mock()
        lent: queue.Queue[str] = queue.Queue()
        returned: queue.Queue[str] = queue.Queue()
        wait = PoolWait(scope, "bank_b", lambda: gavel.Refused("no contact", retryable=True))
        with self.assertRaises(gavel.Aborted), wait:
            wait.call_in_thread(lambda: lent.get(timeout=60), returned.put)
        lent.put("connection")
        self.assertEqual(returned.get(timeout=60), "connection")


if __name__ == "__main__":
    unittest.main()
