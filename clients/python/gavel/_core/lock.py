"""Named locks with a lease."""

from __future__ import annotations

import asyncio
import itertools
import threading
import time
import uuid
from contextvars import ContextVar
from typing import Any

from .._errors import LockHeld, Refused, log
from .._scope import is_in_transaction
from .._tasks import bind_context, run_in_thread, run_to_end
from .._threads import start_thread
from .._transport.coordinators import Coordinators, Timeouts
from .._transport.http import Cancellation
from .._transport.responses import CallError, parse_seconds, seconds

#: The locks under which the current code works.
held_locks: ContextVar[tuple[Lock, ...]] = ContextVar("gavel_locks", default=())

# How long a release may keep the program, in seconds. The lease ends the lock anyway.
_RELEASE = Timeouts(5, 5, 5)
# The share of a lease that counts here: clocks run at slightly different rates.
_DRIFT = 0.99

_local_tokens = itertools.count(1)


class Lock:
    """A lock that `Client.lock` returned. A `with` or `async with` block holds it, and renews it in a thread.

    A holder that was paused may not know yet that it has lost the lock. So transactions within the block check the
    token at their databases, and those of an older holder raise LockLost and change nothing.
    """

    name: str
    #: The fencing token, once the block has begun. Each holder has a higher one than those before.
    token: int

    def __init__(
        self, coordinators: Coordinators, name: str, *, ttl: float, wait: float, label: str, connect_timeout: float
    ) -> None:
        self.name = name
        self.token = 0
        #: The log that has granted the lock, or "" if its coordinator does not say.
        self.log = ""
        self._coordinators = coordinators
        self._session = str(uuid.uuid4())
        self._ttl, self._wait, self._label, self._connect_timeout = ttl, wait, label, connect_timeout
        self._used = False
        # When the lease ends, counted from before the request was sent. So it ends here first.
        self._until = 0.0
        self._cancellation = Cancellation()

    @property
    def lost(self) -> bool:
        """Whether the lock may have another holder: its lease has ended, or its block."""
        return self._cancellation.is_cancelled() or time.monotonic() >= self._until

    def __enter__(self) -> Lock:
        self._check_unused()
        try:
            self._acquire_lock()
        except BaseException as error:
            if _may_be_granted(error):
                self._release_lock()
            raise
        return self._enter_block()

    def __exit__(self, *_: object) -> None:
        self._leave_block()
        self._release_lock()

    async def __aenter__(self) -> Lock:
        self._check_unused()
        acquired, release = run_in_thread(bind_context(self._acquire_lock)), bind_context(self._release_lock)
        try:
            await asyncio.wrap_future(acquired)
        except BaseException as error:
            self._cancellation.cancel()
            if _may_be_granted(error):
                acquired.add_done_callback(lambda _: run_in_thread(release))
            raise
        return self._enter_block()

    async def __aexit__(self, *_: object) -> None:
        async def release() -> None:
            await asyncio.wrap_future(run_in_thread(bind_context(self._release_lock)))

        self._leave_block()
        await run_to_end(release(), lambda: None)

    def _check_unused(self) -> None:
        if self._used:
            raise RuntimeError("a lock can be used once: call lock() for each block")
        if is_in_transaction():
            raise RuntimeError("a transaction that has begun would not check the token: take the lock before it")
        if any(lock.name == self.name and not lock.lost for lock in held_locks.get()):
            raise RuntimeError(f"lock {self.name!r} is already held by an enclosing block")
        self._used = True

    def _enter_block(self) -> Lock:
        start_thread("gavel-lock", bind_context(self._renew_periodically))
        held_locks.set((*(lock for lock in held_locks.get() if lock.name != self.name), self))
        return self

    def _leave_block(self) -> None:
        self._cancellation.cancel()
        held_locks.set(tuple(lock for lock in held_locks.get() if lock is not self))

    def _acquire_lock(self) -> None:
        limit = self._wait + self._connect_timeout
        try:
            self._request_lease(
                "AcquireLock", Timeouts(limit, limit, limit), wait=seconds(self._wait), label=self._label
            )
            if self._until - time.monotonic() < self._ttl / 2:  # The wait has used the lease up, as it is counted here.
                self._renew_lease(self._connect_timeout)
        except CallError as failure:
            kind = LockHeld if failure.reason == "LOCK_HELD" else Refused
            raise kind(str(failure), reason=failure.reason, retryable=not failure.is_final) from failure.__cause__

    def _renew_periodically(self) -> None:
        while not self._cancellation.wait(self._ttl / 3) and not self.lost:
            try:
                self._renew_lease(self._until - time.monotonic())
            except CallError as failure:
                # Only the coordinator's word or the end of the lease makes the lock lost.
                if failure.reason == "LOCK_LOST":
                    self._until = 0.0
                if not self._cancellation.is_cancelled():
                    log.warning("lock %r could not be renewed: %s", self.name, failure)

    def _renew_lease(self, limit: float) -> None:
        # An attempt is short enough for several within the lease: one may be lost with its coordinator.
        self._request_lease("RenewLock", Timeouts(self._ttl / 6, limit, limit), token=str(self.token))

    def _request_lease(self, method: str, timeouts: Timeouts, **more: Any) -> None:
        request = {"name": self.name, "session": self._session, "ttl": seconds(self._ttl), **more}
        sent = time.monotonic()
        lock = self._coordinators.call(method, request, timeouts, cancellation=self._cancellation)["lock"]
        self.token, self.log = int(lock["token"]), lock.get("logId", "")
        self._until = sent + parse_seconds(lock.get("left", "0s")) * _DRIFT

    def _release_lock(self) -> None:
        request = {"name": self.name, "session": self._session, "token": str(self.token)}
        try:
            self._coordinators.call("ReleaseLock", request, _RELEASE)
        except CallError as failure:
            log.warning("lock %r could not be released, and ends with its lease: %s", self.name, failure)


class LocalLock(Lock):
    """A lock of the test mode. It needs no coordinator, and has no lease."""

    def __init__(self, coordinators: Coordinators, name: str, mutex: threading.Lock, wait: float) -> None:
        super().__init__(coordinators, name, ttl=0, wait=wait, label="", connect_timeout=0)
        self._mutex = mutex

    def _acquire_lock(self) -> None:
        if not self._mutex.acquire(timeout=self._wait):
            raise LockHeld(f"lock {self.name!r} has another holder", reason="LOCK_HELD")
        self.token, self._until = next(_local_tokens), float("inf")

    def _renew_periodically(self) -> None:
        pass

    def _release_lock(self) -> None:
        if self.token:
            self._mutex.release()


def _may_be_granted(error: BaseException) -> bool:
    """Reports whether the coordinator may have granted a lock although the call for it has raised."""
    return not isinstance(error, Refused) or error.retryable
