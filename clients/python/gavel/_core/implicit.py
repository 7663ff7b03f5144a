"""A transaction that a library begins and ends with its own calls. It has no block, and is in no context variable."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Sequence

from .._errors import log
from .._scope import detached
from .._tasks import run_blocking, run_in_thread
from .commit import MAX_TIMEOUT, Committer
from .lock import held_locks
from .pool_gate import PoolLimit
from .snapshots import SnapshotCommitter
from .transaction import AsyncTransaction, Transaction


class ImplicitCommitter(Committer):
    """The library's own transactions have no timeout, so the timeout starts only when the coordinator is needed."""

    def __init__(self, settings: Transaction, asynchronous: bool) -> None:
        super().__init__(settings._service, settings._request, settings._options, asynchronous)
        self._loop = asyncio.get_running_loop() if asynchronous else None
        self._process = os.getpid()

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
            self.scope.deadline = self._begun_at + MAX_TIMEOUT

    def lacks_held_lock(self) -> bool:
        """Reports whether the caller holds a named lock whose token the branches have not checked."""
        return not self.scope.is_test_mode and any(lock not in self.scope.locks for lock in held_locks.get())

    async def await_admission(self, resource: str, limit: PoolLimit) -> None:
        """Passes the pool gate, which derives its longest delay from the deadline."""
        scope, deadline = self.scope, self.scope.deadline
        scope.deadline = min(deadline, time.monotonic() + self.request.timeout)
        try:
            await self.pool_user.request(scope, resource, limit)
        finally:
            scope.deadline = deadline

    async def _promote_transaction(self, *more: str) -> None:
        self._begun_at = time.monotonic()
        await super()._promote_transaction(*more)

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
        """Rolls back in the background. The garbage collector calls it, perhaps in a thread that holds a mutex."""
        if not self.active or self._process != os.getpid():
            return
        if self._loop is None:
            run_in_thread(run_blocking, self._roll_back_abandoned())
        elif not self._loop.is_closed():
            asyncio.run_coroutine_threadsafe(self._roll_back_abandoned(), self._loop)

    async def _roll_back_abandoned(self) -> None:
        try:
            await self.end(commits=False)
        except Exception:
            log.exception("%s was abandoned, and its rollback has failed", self.scope)


class ImplicitSnapshotCommitter(ImplicitCommitter, SnapshotCommitter):
    """It needs the coordinator from its start."""
