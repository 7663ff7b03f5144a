"""The guard sees each statement on a connection that has joined. It refuses those that must not be sent, notices when
one ends the branch, and lets the watchdog cancel one that waits.
"""

from __future__ import annotations

import abc
import asyncio
import enum
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from contextvars import ContextVar
from functools import partial
from typing import Any, TypeVar

from ._driver import Driver, Status
from ._errors import Error, sqlstate
from ._opening import Completed, Opening
from ._scope import Claim, Scope, find_claim, log
from ._tasks import new_future, start_thread

T = TypeVar("T")
Send = Callable[[], Awaitable[T]]

# The error of a COMMIT that runs the guard's cursor, and of a SET TRANSACTION that comes too late.
_GUARD_TRIPPED, _SNAPSHOT_TAKEN = "42704", "25001"
# How long a cancel request may take, in seconds.
_CANCEL_LIMIT = 5.0

# The guard whose own statements the current code sends.
_sender: ContextVar[Guard | None] = ContextVar("gavel_sender", default=None)

STRAY_COMMIT = "the block has called commit() on a connection, but only the end of the block may commit"
STRAY_ROLLBACK = "the block has rolled back or closed a connection before its end"


class Kind(enum.Enum):
    """What a call of the library is for."""

    STATEMENT = enum.auto()
    COMMIT = enum.auto()
    ROLLBACK = enum.auto()
    #: It completes an earlier call, so it is also sent after the transaction has failed.
    CLEANUP = enum.auto()


async def intercept(
    connection: object,
    send: Send[T],
    kind: Kind = Kind.STATEMENT,
    *,
    resend: Send[T] | None = None,
    describe: Callable[[T], Completed | None] | None = None,
) -> T:
    """Makes a call of a library under the guard of its connection, if there is one.

    `resend` repeats the call. `describe` returns what the call has run, if that is known.
    """
    sender = _sender.get()
    if sender is not None and sender.target is connection:
        return await send()
    guard = find_claim(connection)
    if not isinstance(guard, Guard):
        return await send()
    return await guard.run(send, kind, resend, describe)


class Guard(Claim, abc.ABC):
    """The guard of one connection, for the time of one branch."""

    def __init__(self, scope: Scope, resource: str, driver: Driver) -> None:
        self.resource = resource
        self.driver = driver
        #: The branch has begun at the database, and is not known to have ended.
        self.armed = False
        #: The connection is being cleaned up, so there is nothing to cancel.
        self.ending = False
        #: It is set between calls, until one would have taken the snapshot.
        self.opening: Opening | None = None
        self._mutex = threading.Lock()
        self._running = 0
        self._started = 0
        self._calls = 0
        self._idle: Future[None] | None = None
        self._cancel: Future[None] | None = None
        super().__init__(scope, driver.key)

    def is_returned(self) -> bool:
        return self.driver.is_returned()

    @abc.abstractmethod
    async def restart(self, opening: Opening, send: Send[Any] | None = None) -> Any:
        """Begins the branch again. The opening and `send` run before its snapshot."""

    @abc.abstractmethod
    async def renew_snapshot(self, opening: Opening) -> None:
        """Makes the branch see what was committed before its LOCK TABLE, or raises."""

    async def run(
        self, send: Send[T], kind: Kind, resend: Send[T] | None, describe: Callable[[T], Completed | None] | None
    ) -> T:
        """Makes a call of the program."""
        with self._mutex:
            self._admit(kind)
            opening, self.opening = self.opening, None
            call = self._calls = self._calls + 1
            self._count_start()
        try:
            try:
                result = await send()
            except Exception as error:
                if not (opening and opening.can_restart and resend and sqlstate(error) == _SNAPSHOT_TAKEN):
                    raise
                result = await self._run_alone(call, partial(self.restart, opening, resend))
        except BaseException as error:
            if opening:
                # The program may roll back to a savepoint, and lock a table then.
                opening.can_restart, self.opening = False, opening
            self._check_failure(error)
            raise
        else:
            completed = describe(result) if describe and (opening or self.driver.status() is Status.IDLE) else None
            self.check_open(proven=kind is Kind.ROLLBACK or self._is_rollback(completed))
            if opening and completed and self.armed:
                await self._extend(opening, completed, call)
            return result
        finally:
            await self._count_end()

    async def run_own(self, send: Send[T]) -> T:
        """Makes a call of this package. The watchdog sees it as any other."""
        with self._mutex:
            if not self.ending and self.scope.has_failed():
                raise self.scope.error()
            self._count_start()
        try:
            return await self._as_sender(send)
        finally:
            await self._count_end()

    def check_open(self, *, proven: bool = False, cause: BaseException | None = None) -> None:
        """Makes the transaction fail if the branch has ended. `proven` says that such an end was a rollback."""
        status = self.driver.status()
        if not self.armed or status not in (Status.IDLE, Status.CLOSED):
            return
        if status is Status.IDLE:
            self.note_end(proven=proven)
        else:
            self.armed = False
            self.scope.fail(
                f"the connection is closed{f': {cause}' if cause else ''}", resource=self.resource, cause=cause
            )

    def note_end(self, *, proven: bool) -> None:
        """Records that the program has ended the branch."""
        self.armed = False
        if proven:
            self.scope.fail("a COMMIT or ROLLBACK within the block has ended its work", resource=self.resource)
        else:
            self.scope.note_hazard(self.resource)

    def check_finished(self) -> None:
        """Raises unless the branch is open and the program has no statement under way."""
        with self._mutex:
            if self._running or self.driver.status() is Status.ACTIVE:
                self.scope.fail("a statement was still running at the end of the block", resource=self.resource)
            else:
                self.check_open(proven=self.driver.proves_rollback())
        if self.scope.has_failed():
            raise self.scope.error()

    def running_statement(self) -> int | None:
        """Returns a number that tells the running statement from later ones, or None if none runs."""
        return self._started if self._running or self.driver.is_running_unguarded() else None

    def cancel(self, statement: int) -> None:
        """Starts to cancel a statement, if that still runs."""
        with self._mutex:
            if not self.ending and self.running_statement() == statement and (not self._cancel or self._cancel.done()):
                self._cancel = start_thread(self._send_cancel)

    async def settle(self) -> None:
        """Waits until no statement of the program runs, and no cancel request can hit a later one."""
        with self._mutex:
            idle = self._idle = new_future() if self._running else None
            self.ending = idle is None
        if idle is not None:
            await self.scope.wait(idle)
            with self._mutex:
                self.ending = True
        if self._cancel is not None:
            await self.scope.wait(self._cancel)

    def _admit(self, kind: Kind) -> None:
        if not self.scope.open:
            raise self.scope.late_error()
        if not self._running:
            self.check_open(proven=self.driver.proves_rollback())
        if kind is Kind.COMMIT:
            raise self.scope.fail(STRAY_COMMIT, resource=self.resource)
        if kind is Kind.ROLLBACK:
            self.scope.fail(STRAY_ROLLBACK, resource=self.resource)
        elif kind is Kind.STATEMENT:
            if not self.armed:
                raise self.scope.refuse("a statement came before the end of the join: write `await tx.join(…)`")
            self.scope.check()

    def _is_rollback(self, completed: Completed | None) -> bool:
        return completed is not None and self.driver.trusts_rollback_tag and list(completed.tags) == ["ROLLBACK"]

    async def _extend(self, opening: Opening, completed: Completed, call: int) -> None:
        if opening.add(completed):
            try:
                await self._run_alone(call, partial(self.renew_snapshot, opening))
            except BaseException as error:
                # The branch may lack its lock or its guard.
                self.scope.fail(f"LOCK TABLE could not be repeated: {error}", resource=self.resource, cause=error)
                raise
        with self._mutex:
            if not opening.is_over and self._calls == call:
                self.opening = opening

    async def _run_alone(self, call: int, send: Send[T]) -> T:
        """Runs statements that may begin the branch again, which would drop the work of another thread."""
        result = await self._as_sender(send)
        if self._calls != call:
            raise self.scope.fail("a statement ran in parallel with the branch's first ones", resource=self.resource)
        return result

    def _check_failure(self, error: BaseException) -> None:
        """Draws the conclusions from the error of a call. Raises the transaction's error if that says more."""
        if not isinstance(error, Exception) or isinstance(error, asyncio.TimeoutError):
            self.scope.fail("a statement was interrupted, so its effect is unknown", resource=self.resource)
            return
        tripped = self.armed and sqlstate(error) == _GUARD_TRIPPED and self.driver.status() is Status.IDLE
        self.check_open(proven=tripped, cause=error)
        if (tripped or self._cancel is not None) and not isinstance(error, Error):
            raise self.scope.error() from error

    async def _as_sender(self, send: Send[T]) -> T:
        token = _sender.set(self)
        try:
            return await send()
        finally:
            _sender.reset(token)

    def _count_start(self) -> None:
        if not self._running:
            self._started += 1
        self._running += 1

    async def _count_end(self) -> None:
        with self._mutex:
            self._running -= 1
            if not self._running and self._idle is not None:
                self._idle.set_result(None)
                self._idle = None
        # The library may hand the connection on now, and the request would hit the next user's statement.
        if self._cancel is not None:
            await self.scope.wait(self._cancel)

    def _send_cancel(self) -> None:
        try:
            start_thread(self.driver.cancel).result(_CANCEL_LIMIT)
        except Exception as error:
            log.warning(
                "a statement at %s could not be cancelled, so its connection is closed: %r", self.resource, error
            )
            self.driver.disconnect()
