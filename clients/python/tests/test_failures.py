"""How failure reports are sent. integration/clients tests which transactions are reported."""

from __future__ import annotations

import os
import subprocess
import sys
import unittest
from unittest import mock

from coordinator import LOST, STANDBY, Coordinator

import gavel
from gavel import _failures
from gavel._failures import Failure

DENIED = Failure("bank_a", "42501")


@mock.patch.multiple(_failures, _BATCH_DELAY=600, _CLOSE_TIMEOUT=600, _REPORT_TIMEOUT=600)
class TestFailureReports(unittest.TestCase):
    def test_close_sends_one_bounded_batch_once(self) -> None:
        with Coordinator(STANDBY) as standby, Coordinator(LOST) as owner, Coordinator(STANDBY) as other:
            with gavel.Client([standby.url, owner.url, other.url]) as client:
                generation = client._coordinators.get_generation()
                for failure in DENIED, *(Failure(f"bank_{i}", "") for i in range(100)), DENIED:
                    client._service.failures.record(failure, has_id=True)
        ((_, report),) = owner.calls
        self.assertEqual(report["failures"][0], {"resource": "bank_a", "sqlstate": "42501", "count": 2, "begun": 2})
        self.assertEqual((len(report["failures"]), other.calls), (64, []))
        self.assertEqual(client._coordinators.get_generation(), generation)

    def test_child_of_a_fork_reports_only_its_own_failures(self) -> None:
        with Coordinator((200, {})) as owner, gavel.Client(owner.url) as client:
            client._service.failures.record(DENIED, has_id=False)
            if not (child := os.fork()):
                try:
                    client._service.failures.record(DENIED, has_id=False)
                    client.close()
                finally:
                    os._exit(0)
            os.waitpid(child, 0)
        self.assertEqual([report["failures"][0]["count"] for _, report in owner.calls], [1, 1])

    def test_pending_report_does_not_keep_the_process_alive(self) -> None:
        program = (
            "import sys, gavel; from gavel import _failures; _failures._BATCH_DELAY = 3600\n"
            "gavel.Client(sys.argv[1])._service.failures.record(_failures.Failure('bank_a', ''), has_id=False)"
        )
        with Coordinator(LOST) as owner:
            subprocess.run([sys.executable, "-c", program, owner.url], check=True, timeout=120)
