"""Read committed over databases: a statement waits for the commits that its transaction has seen elsewhere."""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Iterator

from .._errors import Error
from .._scope import Scope
from .._transport.coordinators import Timeouts
from .._transport.responses import LAG_REASONS, CallError
from .driver import Driver, Status
from .enlistment import Enlistment

HIDDEN_CALLS = (
    "global_isolation must see every statement, and a plain connection of psycopg2 hides some: connect with "
    "connection_factory=gavel.psycopg2.Connection, which goes into connect_args of SQLAlchemy and OPTIONS of Django"
)
OTHER_LEVEL = (
    "global_isolation runs each branch at READ COMMITTED, and this one has another level: remove that, or pass "
    'global_isolation="none"'
)

# The coordinator answers within 5 seconds.
_ATTEMPT = 10.0


def fail_isolation(scope: Scope, failure: CallError, effect: str, resource: str = "") -> Error:
    """Fails a transaction whose barrier or snapshots the coordinator has not provided."""
    if scope.has_failed():
        return scope.error()
    why = str(failure).rstrip(".")
    is_lag = failure.reason in LAG_REASONS
    return scope.fail(
        f"{effect}: {why}", resource=failure.metadata.get("resource") or resource, reason=failure.reason,
        sqlstate="40001" if is_lag else "", retryable=is_lag or not failure.is_final,
    )  # fmt: skip


class Barrier:
    """Counts the statements of one branch, and lets them wait. Any thread may use it."""

    def __init__(
        self, scope: Scope, resource: str, enlistment: Enlistment, driver: Driver, barriers: list[Barrier]
    ) -> None:
        self._scope = scope
        self._resource = resource
        self._enlistment = enlistment
        # The barriers of all branches of the transaction.
        self._barriers = barriers
        self._driver = driver
        self._mutex = threading.Lock()
        self._running = 0
        # Work before the join may have taken a lock.
        self._ended = int(driver.status() is not Status.IDLE)
        # How many statements the other branches had ended before the last wait.
        self._passed_at = 0
        barriers.append(self)

    @contextlib.contextmanager
    def count_statement(self) -> Iterator[None]:
        with self._mutex:
            self._running += 1
        try:
            yield
        finally:
            with self._mutex:
                self._running -= 1
                self._ended += 1

    def note_hidden_reads(self) -> None:
        """Counts the branch as busy from now on, because the library fetches results without the guard."""
        with self._mutex:
            self._running += 1

    async def wait(self) -> None:
        """Comes before a statement. After an error that must not be sent, and the transaction has failed."""
        others = [other._read_progress() for other in self._barriers if other is not self]
        # Other services count as one more branch. The caller of a part has worked before the request.
        has_calls = bool(self._scope.pending_calls)
        others.append((self._scope.finished_calls + self._scope.is_part, has_calls))
        progress = sum(ended for ended, _ in others)
        if progress <= self._passed_at and not any(is_busy for _, is_busy in others):
            return
        try:
            await self._scope.call(self._await_commits)
        except CallError as failure:
            self._scope.has_refused_work = True
            effect = f"a statement at {self._resource} was not sent"
            raise fail_isolation(self._scope, failure, effect, self._resource) from failure.__cause__
        self._scope.check()
        with self._mutex:
            self._passed_at = max(self._passed_at, progress)

    def _read_progress(self) -> tuple[int, bool]:
        # The status comes first: a stream that ends in between is counted.
        is_streaming = self._driver.status() is Status.ACTIVE
        with self._mutex:
            return self._ended, is_streaming or self._running > 0

    def _await_commits(self) -> None:
        scope = self._scope
        limit = min(scope.deadline - time.monotonic(), scope.connect_timeout)
        request = {"transactionId": scope.id, "branch": self._enlistment.number}
        scope.coordinators.call("AwaitCommits", request, Timeouts(_ATTEMPT, limit, limit, scope.deadline))
