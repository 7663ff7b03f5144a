"""A transaction that a library begins and ends with its own calls. It has no block, and is in no context variable."""

from __future__ import annotations

import asyncio
import os
import threading
import time
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from typing import Any

from .._branch.watchdog import watchdog
from .._errors import log
from .._scope import Scope, detached
from .._tasks import bind_context, run_blocking, run_in_thread
from .commit import MAX_TIMEOUT, Committer
from .lock import held_locks
from .pool_gate import PoolLimit, PoolUser
from .snapshots import SnapshotCommitter
from .source import Source
from .transaction import AsyncTransaction, Transaction


class ImplicitCommitter(Committer):
    """The library's own transactions have no timeout, so the timeout starts only when the coordinator is needed.

    After half of the timeout, an idle transaction that has only read is *suspended*: it ends at the coordinator, and
    stays open at its databases. Its next use promotes it again, with a new id and a new timeout.
    """

    def __init__(self, settings: Transaction, asynchronous: bool, adopted: Scope | None = None) -> None:
        super().__init__(settings._service, settings._request, settings._options, asynchronous, adopted)
        self._loop = asyncio.get_running_loop() if asynchronous else None
        self._process = os.getpid()
        self.scope.can_suspend = self.options.global_isolation == "none" and not self.scope.locks
        # The timer holds it while it uses the connections. A resumption holds it too.
        self._suspend_mutex = threading.Lock()
        self._joins = 0

    async def start(self, candidates: Sequence[str]) -> None:
        """`candidates` are the resources that may join. Only the pool gate learns their names."""
        self.pool_user.enter(candidates)
        try:
            with detached():
                await self.begin()
        except BaseException:
            self.pool_user.leave()
            raise
        if not self.scope.id:
            self.scope.deadline, self.scope.follows_framework = self._begun_at + MAX_TIMEOUT, True
        self._schedule_suspension()

    def lacks_held_lock(self) -> bool:
        """Reports whether the caller holds a named lock whose token the branches have not checked."""
        return not self.scope.is_test_mode and any(lock not in self.scope.locks for lock in held_locks.get())

    async def join_registered(self, resource: str, source: Source | None = None) -> Any:
        self._joins += 1
        try:
            await self._resume()
            return await super().join_registered(resource, source)
        finally:
            self._joins -= 1

    async def _promote_transaction(self, *more: str) -> None:
        self._begun_at = time.monotonic()
        await super()._promote_transaction(*more)
        self._schedule_suspension()

    def _schedule_suspension(self) -> None:
        scope = self.scope
        if scope.can_suspend and scope.id and self.active and not scope.has_failed():
            watchdog.schedule(self._start_suspension, (scope.deadline - time.monotonic()) / 2)

    def _start_suspension(self) -> None:
        _run_in_background(self._loop, self._suspend_if_idle)

    async def _suspend_if_idle(self) -> None:
        scope = self.scope
        if self._suspend_mutex.acquire(blocking=False):
            try:
                scope.resume = self._resume  # From here on, new statements wait.
                if self.active and not self._joins and all(branch.is_idle() for branch in self._list_branches()):
                    await self._suspend_if_reader()
            except Exception as error:
                scope.fail(f"its idle branches could not be checked: {error}", cause=error)
            finally:
                scope.resume = None if scope.id else self._resume
                self._suspend_mutex.release()
        self._schedule_suspension()

    async def _suspend_if_reader(self) -> None:
        scope, branches = self.scope, self._list_branches()
        for branch in branches:
            if not await branch.has_only_read():
                return
        for branch in branches:
            await branch.suspend()
        id, scope.id, scope.deadline = scope.id, "", float("inf")
        run_in_thread(bind_context(self._service.rollback), id, "the session is idle, and has only read", [], set())

    async def _resume(self) -> None:
        scope = self.scope
        if scope.resume is None:
            return
        await scope.acquire(self._suspend_mutex)
        try:
            scope.check()
            if not scope.id:
                await self._promote_transaction()
            scope.resume = None
        except Exception as error:
            raise scope.fail(f"the idle session could not continue: {error}", cause=error) from error
        finally:
            self._suspend_mutex.release()

    async def _run_hooks_before(self) -> None:
        await self._resume()  # Without an id, the branches would commit one by one.
        await super()._run_hooks_before()

    async def _release_all(self) -> None:
        if self._suspend_mutex.locked():
            await self.scope.wait_until(lambda: not self._suspend_mutex.locked())
        watchdog.unschedule(self._start_suspension)
        await super()._release_all()

    async def end(self, *, commits: bool, error: BaseException | None = None) -> None:
        """Commits, or rolls back because of `error`. A cancelled task waits for the outcome."""
        self.close()
        with detached():
            try:
                ending = self.commit() if commits else self.rollback("the client rolled back", error=error)
                await (AsyncTransaction(self, None)._await_ending(ending) if self._loop else ending)
            finally:
                if not self.is_released:  # A signal handler can raise at any point.
                    await self.release()
                await self.return_leases()

    def abandon(self) -> None:
        if self.active and self._process == os.getpid():
            roll_back_abandoned(self.scope, self._loop, lambda: self.end(commits=False))


class ImplicitSnapshotCommitter(ImplicitCommitter, SnapshotCommitter):
    """It needs the coordinator from its start."""


async def await_admission(user: PoolUser, scope: Scope, resource: str, limit: PoolLimit, timeout: float) -> None:
    """Passes the pool gate, which derives its longest delay from the deadline."""
    deadline = scope.deadline
    scope.deadline = min(deadline, time.monotonic() + timeout)
    try:
        await user.request(scope, resource, limit)
    finally:
        scope.deadline = deadline


def roll_back_abandoned(
    scope: Scope, loop: asyncio.AbstractEventLoop | None, roll_back: Callable[[], Awaitable[None]]
) -> None:
    """Rolls back in the background. The garbage collector calls it, perhaps in a thread that holds a mutex."""

    async def run() -> None:
        try:
            with detached():
                await roll_back()
        except Exception:
            log.exception("%s was abandoned, and its rollback has failed", scope)

    _run_in_background(loop, run)


def _run_in_background(loop: asyncio.AbstractEventLoop | None, start: Callable[[], Coroutine[Any, Any, None]]) -> None:
    if loop is None:
        run_in_thread(bind_context(run_blocking), start())
    elif not loop.is_closed():
        asyncio.run_coroutine_threadsafe(start(), loop)
