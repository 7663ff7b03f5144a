"""Shows the coordinator that this process lives, and finds the calls whose connections are dead."""

from __future__ import annotations

import contextlib
import itertools
import json
import secrets
import threading
import time
from collections.abc import Callable, Mapping
from contextvars import Context, copy_context
from typing import Any

from .._errors import log
from .._fork import reset_if_forked, resettables
from .._threads import start_thread
from .http import Attempt, Endpoint
from .responses import CallError, decode_response, is_valid, parse_seconds

_PATH = "/gavel.v1.TransactionService/KeepAlive"
# All times are in seconds. The coordinator holds a call for _WAIT.
_WAIT, _OVERLAP_AFTER, _TIMEOUT, _PAUSE = "1s", 0.5, 2.0, 0.25
# The age at which the client asks about an attempt.
_OVERDUE = 0.5
# How long a transaction counts as open after a failed attempt to end it.
_RETRY_PERIOD = 5.0
_MAX_CALLS = 1000


class KeepAlive:
    """Makes one KeepAlive call after another, in a daemon thread that ends when the client is idle."""

    def __init__(self, coordinators: list[Endpoint], get_authorization: Callable[[], str]) -> None:
        self._coordinators, self._get_authorization = coordinators, get_authorization
        # The thread's own connections. A forked child must not keep them open.
        self._endpoints: dict[str, Endpoint] = {}
        self._own_attempts: set[Attempt] = set()
        self.reset()
        resettables.add(self)  # Parent and child die separately, so each needs its own id and connection.

    def reset(self) -> None:
        while self._own_attempts:
            self._own_attempts.pop().close_inherited()
        self._close_connections()
        self._id, self._numbers = secrets.token_hex(16), itertools.count()
        # The garbage collector can roll a transaction back in a thread that holds the mutex.
        self._mutex = threading.RLock()
        # The open transactions with their deadlines, and the attempts that may be abandoned.
        self._deadlines: dict[str, float] = {}
        self._attempts: dict[Attempt, Endpoint] = {}
        # It is set by each Begin, and bridges the gaps between the transactions of a busy client.
        self._was_used = threading.Event()
        # The endpoint and the credentials of the last successful call. None: KeepAlive is not available there.
        self._owner: Endpoint | None = None
        self._authorization = ""
        self._has_thread = False

    def start_attempt(self, endpoint: Endpoint, *, can_abandon: bool) -> Attempt:
        reset_if_forked()
        attempt = Attempt(f"{self._id}/{next(self._numbers)}")
        if can_abandon and self._owner:
            with self._mutex:
                self._attempts[attempt] = endpoint
                self._ensure_thread()
        return attempt

    def end_attempt(self, attempt: Attempt, ended_id: str) -> None:
        """`ended_id` is the transaction that the attempt has tried to end, or ""."""
        with self._mutex:
            self._attempts.pop(attempt, None)
            if ended_id in self._deadlines:
                self._deadlines[ended_id] = time.monotonic() + _RETRY_PERIOD

    def record_success(
        self, owner: Endpoint | None, authorization: str, ended_id: str, begun: Mapping[str, Any] | None
    ) -> None:
        with self._mutex:
            self._owner, self._authorization = owner, authorization
            self._deadlines.pop(ended_id, None)
            if owner and begun and is_valid("BeginTransaction", begun):
                self._deadlines[begun["transactionId"]] = time.monotonic() + parse_seconds(begun.get("timeout", "0s"))
                if not self._was_used.is_set():
                    self._was_used.set()
                self._ensure_thread()

    def close(self) -> None:
        """Ends the calls and the thread, unless the client is still in use. The next successful call resumes them."""
        reset_if_forked()
        with self._mutex:
            if not self._deadlines and not self._attempts:
                self._owner = None
                for attempt in self._own_attempts.copy():
                    attempt.abandon()

    def _ensure_thread(self) -> None:
        if not self._has_thread:
            try:
                start_thread("gavel-keepalive", self._run, copy_context())
                self._has_thread = True
            except RuntimeError as error:  # The transaction works without the thread.
                log.debug("no KeepAlive calls until a thread can start: %s", error)

    def _run(self, context: Context) -> None:
        failures = 0
        while work := self._await_work():
            owner, overdue = work
            try:
                absent = self._call(owner, overdue, context)
                failures = 0
            except CallError as error:
                log.debug("a KeepAlive call failed: %s", error)
                absent, failures = [], failures + 1
                if error.code == "unauthenticated":
                    self._authorization = ""
                # After one broken connection, the same coordinator must receive the next call in time.
                if failures > 1:
                    self._try_next_endpoint(owner)
            self._abandon_absent(overdue, absent)
            if absent or failures > 1:
                time.sleep(_PAUSE)

    def _await_work(self) -> tuple[Endpoint, list[Attempt]] | None:
        """Waits until a call is needed, and returns the overdue attempts. After None, the thread must end."""
        has_waited = False
        while True:
            with self._mutex:
                now, was_used = time.monotonic(), self._was_used.is_set()
                self._was_used.clear()
                self._deadlines = {id: end for id, end in self._deadlines.copy().items() if end > now}
                overdue = [attempt for attempt in self._attempts.copy() if now - attempt.started >= _OVERDUE]
                if self._owner and (was_used or self._deadlines or overdue):
                    return self._owner, overdue[:_MAX_CALLS]
                if not self._owner or (has_waited and not self._attempts):
                    self._close_connections()
                    self._has_thread = False
                    return None
            self._was_used.wait(_PAUSE)
            has_waited = True

    def _call(self, owner: Endpoint, overdue: list[Attempt], context: Context) -> list[str]:
        endpoint = self._endpoints.setdefault(owner.url, owner.with_new_pool())
        headers = self._authorization = self._authorization or context.run(self._get_authorization)
        has_ended = threading.Event()
        with contextlib.suppress(RuntimeError):  # No thread can start. The first call still works.
            start_thread("gavel-keepalive", self._post_overlap, endpoint, headers, has_ended)
        try:
            return self._post(endpoint, headers, overdue)
        finally:
            has_ended.set()

    def _post_overlap(self, endpoint: Endpoint, headers: str, has_ended: threading.Event) -> None:
        """Without this second call, a kill between two calls would break no call."""
        if has_ended.wait(_OVERLAP_AFTER):
            return
        with contextlib.suppress(CallError):  # The first call has the same faults.
            self._post(endpoint, headers, [])
        with self._mutex:
            if not self._has_thread:
                endpoint.close()

    def _post(self, endpoint: Endpoint, headers: str, overdue: list[Attempt]) -> list[str]:
        body = json.dumps({"client": self._id, "wait": _WAIT, "calls": [attempt.number for attempt in overdue]})
        self._own_attempts.add(own := Attempt(""))
        try:
            response = endpoint.post(_PATH, headers, body, _TIMEOUT, None, attempt=own)
            return list(decode_response("KeepAlive", *response, endpoint.url).get("absentCalls", ()))
        except CallError:
            endpoint.close()  # The next call must not take another dead connection.
            raise
        finally:
            self._own_attempts.discard(own)

    def _try_next_endpoint(self, failed: Endpoint) -> None:
        endpoints = self._coordinators
        with self._mutex:
            if self._owner is failed and failed in endpoints:
                self._owner = endpoints[(endpoints.index(failed) + 1) % len(endpoints)]

    def _abandon_absent(self, overdue: list[Attempt], absent: list[str]) -> None:
        """Abandons an attempt at its second absence in a row. At the first, its response may be on the way."""
        for attempt in overdue:
            was_absent, attempt.is_absent = attempt.is_absent, attempt.number in absent
            if was_absent and attempt.is_absent:
                with self._mutex:
                    endpoint = self._attempts.pop(attempt, None)
                if endpoint:
                    endpoint.close()  # The idle connections are probably dead too.
                    attempt.abandon()

    def _close_connections(self) -> None:
        for endpoint in self._endpoints.values():
            endpoint.close()
