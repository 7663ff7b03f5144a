"""Reports the transactions that a database's error has ended. The coordinator cannot see their cause."""

from __future__ import annotations

import threading
import time
from contextvars import Context, copy_context
from typing import Any, NamedTuple

from .._errors import LOCK_LOST_STATES, Error, log, sqlstate
from .._fork import reset_if_forked, resettables
from .._threads import start_thread
from .coordinators import Coordinators
from .responses import CallError

# In seconds.
_BATCH_DELAY, _REPORT_TIMEOUT, _CLOSE_TIMEOUT = 1.0, 2.0, 1.0
# Local commits are reported for this many seconds after a failure, so the coordinator sees the recovery.
_RECOVERY_PERIOD = 60.0
_MAX_KEYS = 64
# The causes of an error can form a cycle.
_MAX_CAUSES = 8


class Failure(NamedTuple):
    resource: str
    sqlstate: str

    def __str__(self) -> str:
        return f"{self.resource} failed " + (
            f"with SQLSTATE {self.sqlstate}" if self.sqlstate else "without a SQLSTATE"
        )


class DatabaseErrors:
    """The errors of one transaction's databases."""

    def __init__(self) -> None:
        # For each resource: the first error since its last successful statement.
        self._unrecovered: dict[str, str] = {}
        # For each SQLSTATE: the resource that returned it last.
        self._resources: dict[str, str] = {}

    def record(self, resource: str, code: str) -> None:
        if code not in LOCK_LOST_STATES:
            self._unrecovered.setdefault(resource, code)
            self._resources[code] = resource

    def record_success(self, resource: str) -> None:
        self._unrecovered.pop(resource, None)

    def is_unrecovered(self, resource: str) -> bool:
        """Reports whether the resource's last statement has failed."""
        return resource in self._unrecovered

    def record_connect_error(self, resource: str, error: BaseException) -> None:
        """Records the error of an attempt to take a connection, unless it is a refusal of this package."""
        if isinstance(error, Exception) and not isinstance(error, (Error, TypeError, ValueError)):
            self.record(resource, sqlstate(error))

    def find_cause(self, error: BaseException | None) -> Failure | None:
        """Returns the failure that has ended the transaction. An error can leave the block through a savepoint."""
        if unrecovered := list(self._unrecovered.items()):
            return Failure(*unrecovered[0])
        for _ in range(_MAX_CAUSES):
            if (code := sqlstate(error)) and code in self._resources:
                return Failure(self._resources[code], code)
            error = getattr(error, "__cause__", None)
        return None


class FailureReporter:
    """Sends each batch at most once. Its daemon thread runs only while it has something to send."""

    def __init__(self, coordinators: Coordinators) -> None:
        self._coordinators = coordinators
        self.reset()
        resettables.add(self)  # The parent of a fork reports its own failures.

    def reset(self) -> None:
        self._mutex = threading.Lock()
        self._batch: dict[Failure, dict[str, Any]] = {}
        self._local_commits = 0
        self._last_failure = float("-inf")
        # The context of the last transaction, for the token function.
        self._context = Context()
        # While the thread runs: the event of its end.
        self._thread_end: threading.Event | None = None
        self._closing = threading.Event()

    def count_local_commit(self) -> None:
        if time.monotonic() - self._last_failure < _RECOVERY_PERIOD:
            reset_if_forked()
            with self._mutex:
                self._local_commits += 1
                self._schedule_report()

    def record(self, failure: Failure, *, has_id: bool) -> None:
        reset_if_forked()
        with self._mutex:
            self._last_failure = time.monotonic()
            if failure in self._batch or len(self._batch) < _MAX_KEYS:
                entry = self._batch.setdefault(failure, {**failure._asdict(), "count": 0, "begun": 0})
                entry["count"] += 1
                entry["begun"] += has_id
            self._schedule_report()

    def close(self) -> None:
        reset_if_forked()
        with self._mutex:
            thread_end = self._thread_end
            self._closing.set()
        if thread_end:
            thread_end.wait(_CLOSE_TIMEOUT)
        self._closing.clear()  # A closed client can be used again.

    def _schedule_report(self) -> None:
        self._context = copy_context()
        if self._thread_end and not self._thread_end.is_set():
            return
        try:
            thread_end = threading.Event()
            start_thread("gavel-failures", self._run_thread, thread_end)
            self._thread_end = thread_end
        except RuntimeError as error:  # It must not replace the transaction's outcome.
            log.debug("failures are not reported until a thread can start: %s", error)

    def _run_thread(self, end: threading.Event) -> None:
        try:
            self._send_batches()
        finally:
            end.set()

    def _send_batches(self) -> None:
        while True:
            self._closing.wait(_BATCH_DELAY)
            with self._mutex:
                if not (self._batch or self._local_commits):
                    self._thread_end = None
                    return
                request = {"failures": list(self._batch.values()), "localCommits": self._local_commits}
                context = self._context
                self._batch, self._local_commits, self._context = {}, 0, Context()
            try:
                context.run(self._coordinators.notify, "ReportFailures", request, _REPORT_TIMEOUT)
            except CallError as error:
                log.debug("a failure report was dropped: %s", error)
