"""Prefetched transactions: the Commit call of a busy client also begins the client's next transaction."""

from __future__ import annotations

import atexit
import functools
import json
import threading
import time
from contextvars import Context
from typing import Any, NamedTuple

from .._errors import log
from .._fork import ProcessMutex, reset_if_forked, resettables
from .._threads import start_thread
from .coordinators import Coordinators, Timeouts
from .idempotency import IdempotencyKey
from .responses import CallError, seconds

#: How long a prefetched transaction can be used, in seconds.
TTL = 0.2
_MAX_HEADER_BYTES = 1024
_MAX_RECENT_REQUESTS = 64
_RETURN_TIMEOUTS = Timeouts(2, 0, 0)


class BeginRequest(NamedTuple):
    resources: tuple[str, ...]
    timeout: float
    label: str
    key: IdempotencyKey | None = None

    def check_inner_key(self, key: IdempotencyKey | None) -> None:
        if key not in (None, self.key):
            raise ValueError("the enclosing block lacks this idempotency key: give the key to the outermost block")

    def encode(self) -> dict[str, Any]:
        key = {"idempotencyKey": self.key.name, "body": self.key.body_hash} if self.key else {}
        return {"resources": self.resources, "timeout": seconds(self.timeout), "label": self.label, **key}


class Prefetched(NamedTuple):
    request: BeginRequest
    response: dict[str, Any]
    #: When the Commit call was sent, by time.monotonic.
    sent_at: float
    #: The result of `Coordinators.get_generation` at that time.
    generation: object
    #: The context variables of that call, for the token function.
    context: Context


@functools.lru_cache(maxsize=_MAX_RECENT_REQUESTS)
def next_begin_header(request: BeginRequest) -> str:
    """Returns the header line that asks for a prefetched transaction, or "" if the request does not allow one."""
    text = json.dumps(request._replace(timeout=request.timeout + TTL).encode())
    return f"Gavel-Next-Begin: {text}\r\n" if request.timeout > 0 and len(text) <= _MAX_HEADER_BYTES else ""


class PrefetchCache:
    """Holds prefetched transactions. While it has any, a thread returns the expired ones to the coordinator."""

    def __init__(self, coordinators: Coordinators) -> None:
        self._coordinators = coordinators
        self.reset()
        resettables.add(self)  # Parent and child must not use the same transaction.

    def reset(self) -> None:
        self._mutex = threading.Lock()
        # It makes `close` wait for the thread's calls.
        self._return_mutex = ProcessMutex()
        self._entries: list[Prefetched] = []
        self._last_begun: dict[BeginRequest, float] = {}
        self._has_thread = False

    def record_begin(self, request: BeginRequest) -> bool:
        """Reports whether an equal request came within the TTL. A script with one transaction prefetches nothing."""
        if request.key:
            return False
        now, last = time.monotonic(), self._last_begun.get(request)
        if last is None and len(self._last_begun) >= _MAX_RECENT_REQUESTS:
            self._last_begun.clear()
        self._last_begun[request] = now
        return last is not None and now - last < TTL

    def take(self, request: BeginRequest) -> Prefetched | None:
        """Removes and returns the newest usable transaction for a request."""
        reset_if_forked()
        if not self._entries:
            return None
        generation = self._coordinators.get_generation()
        with self._mutex:
            oldest = time.monotonic() - TTL
            for i in reversed(range(len(self._entries))):
                entry = self._entries[i]
                if entry.request == request and entry.sent_at > oldest and entry.generation == generation:
                    return self._entries.pop(i)
        return None

    def put(self, entry: Prefetched) -> None:
        with self._mutex:
            self._entries.append(entry)
            if not self._has_thread:
                try:
                    start_thread("gavel-prefetch", self._expire_periodically)
                    self._has_thread = True
                except RuntimeError as error:  # The caller has committed, so it must not get an error.
                    log.debug("unused transactions are not returned until the client is closed: %s", error)

    def close(self) -> None:
        reset_if_forked()
        self._return_older_than(0)

    def _expire_periodically(self) -> None:
        while True:
            time.sleep(TTL)
            self._return_older_than(TTL)
            with self._mutex:
                if not self._entries:
                    self._has_thread = False
                    return

    def _return_older_than(self, age: float) -> None:
        with self._return_mutex.get():
            with self._mutex:
                limit = time.monotonic() - age
                expired = [entry for entry in self._entries if entry.sent_at <= limit]
                self._entries = [entry for entry in self._entries if entry.sent_at > limit]
            for entry in expired:
                request = {"transactionId": entry.response["transactionId"], "unused": True}
                try:
                    entry.context.run(self._coordinators.call, "RollbackTransaction", request, _RETURN_TIMEOUTS)
                except CallError as failure:
                    log.debug("an unused transaction ends at its timeout: %s", failure)
                    if not failure.reason:
                        return  # The other calls would wait for the same timeout.


@atexit.register
def _close_caches() -> None:
    for cache in list(resettables):
        if isinstance(cache, PrefetchCache):
            cache.close()
