"""Keeps the helpers of a branch from using its connection at the same time."""

from __future__ import annotations

import asyncio
import threading

from .._scope import Scope
from .helpers import get_flow


class ConnectionMutex:
    """A task or thread can acquire it repeatedly. Write `with await mutex.acquire()`."""

    def __init__(self, scope: Scope) -> None:
        self._scope = scope
        self._lock = asyncio.Lock() if scope.asynchronous else threading.Lock()
        self._owner: object = None
        self._depth = 0

    def is_own(self) -> bool:
        return self._owner == get_flow(self._scope)

    def try_acquire(self) -> bool:
        """Reports whether blocking code has acquired the mutex without a wait."""
        if isinstance(self._lock, asyncio.Lock) or not self._lock.acquire(blocking=False):
            return False
        self._owner, self._depth = get_flow(self._scope), 1
        return True

    async def acquire(self) -> ConnectionMutex:
        if not self.is_own():
            if isinstance(self._lock, asyncio.Lock):
                await self._lock.acquire()
            else:
                while not self._lock.acquire(timeout=1):  # A signal handler's error may have skipped the release.
                    self._scope.check()
            self._owner = get_flow(self._scope)
        self._depth += 1
        return self

    def release(self) -> None:
        self._depth -= 1
        if not self._depth:
            self._owner = None
            self._lock.release()

    def __enter__(self) -> None:
        pass

    def __exit__(self, *_: object) -> None:
        self.release()
