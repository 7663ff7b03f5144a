"""Ends a transaction that holds rows while it waits for a connection to a database with an outage."""

from __future__ import annotations

import asyncio
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import FIRST_COMPLETED, Future, wait
from contextvars import ContextVar
from typing import Any, TypeVar

from .._branch.branch import Branch
from .._branch.watchdog import watchdog
from .._errors import Refused
from .._scope import Scope
from .._tasks import bind_context, run_in_thread

T = TypeVar("T")

# The time before each check, in seconds.
_CHECK_INTERVAL = 1.0

current_wait: ContextVar[PoolWait | None] = ContextVar("gavel_pool_wait", default=None)


class PoolWait:
    """The block in which a library connects. After an outage, the block raises the transaction's error.

    A task is cancelled, and `call_in_thread` returns early. No other blocking call can be interrupted, so the
    transaction's other connections are then closed to free their rows.
    """

    def __init__(self, scope: Scope, resource: str, find_outage: Callable[[], Refused | None]) -> None:
        self._scope, self._resource, self._find_outage = scope, resource, find_outage
        self._task = asyncio.current_task() if scope.asynchronous else None
        self._outage: Future[None] = Future()
        # It keeps a late check from touching a transaction that has its connection.
        self._mutex = threading.Lock()
        self._has_ended = self._has_cancelled = False

    def __enter__(self) -> None:
        self._token = current_wait.set(self)
        watchdog.schedule(self._watch_database, _CHECK_INTERVAL)

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        with self._mutex:
            self._has_ended = True
        watchdog.unschedule(self._watch_database)
        current_wait.reset(self._token)
        is_own_cancel = self._has_cancelled
        if sys.version_info >= (3, 11) and self._task and self._has_cancelled:
            is_own_cancel = self._task.uncancel() == 0
        if self._outage.done() and isinstance(
            error, (Exception, asyncio.CancelledError) if is_own_cancel else Exception
        ):
            raise self._scope.error()

    def call_in_thread(self, take: Callable[[], T], give_back: Callable[[T], object]) -> T:
        """Waits for a blocking pool until an outage begins. A late connection goes to `give_back`."""
        taken = run_in_thread(bind_context(take))
        try:
            events: list[Future[Any]] = [taken, self._outage]
            wait(events, return_when=FIRST_COMPLETED)
            if not taken.done():
                raise self._scope.error()
            return taken.result()
        except BaseException:
            taken.add_done_callback(lambda _: taken.exception() or give_back(taken.result()))
            raise

    def _watch_database(self) -> None:
        while not self._has_ended and self._scope.open:
            if refusal := self._find_outage():
                self._fail_transaction(refusal)
                time.sleep(_CHECK_INTERVAL)
                self._disconnect_branches()
                return
            time.sleep(_CHECK_INTERVAL)

    def _fail_transaction(self, refusal: Refused) -> None:
        with self._mutex:
            if self._has_ended:
                return
            self._scope.fail(str(refusal), resource=self._resource, cause=refusal)
            self._outage.set_result(None)
        self._scope.owner.pool_user.leave()
        if self._task:
            self._task.get_loop().call_soon_threadsafe(self._cancel_task, self._task)

    def _cancel_task(self, task: asyncio.Task[Any]) -> None:
        self._has_cancelled = not self._has_ended and task.cancel()

    def _disconnect_branches(self) -> None:
        with self._mutex:
            for claim in list(self._scope.claims.values()):
                if not self._has_ended and self._scope.open and isinstance(claim, Branch):
                    self._scope.has_outage = True
                    claim.driver.disconnect()
