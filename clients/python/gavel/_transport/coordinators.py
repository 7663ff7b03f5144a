"""Sends each call to the active coordinator, with retries and failover."""

from __future__ import annotations

import json
import random
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any, NamedTuple

from .._fork import ProcessMutex
from .credentials import TLS, TokenSource
from .http import Attempt, Cancellation, Endpoint
from .keepalive import KeepAlive
from .responses import AWAIT_DECISION, ISOLATION_METHODS, LAG_REASONS, REQUEST_GRANT, CallError, decode_response

#: The header line of a transaction that may hold rows already.
HAS_WORK = "Gavel-Has-Work: 1\r\n"

_ENDING_METHODS = ("CommitTransaction", "RollbackTransaction")
_ALIASES = {AWAIT_DECISION: "EnlistBranch", REQUEST_GRANT: "CommitTransaction"}
_LOCK_METHODS = ("AcquireLock", "RenewLock", "ReleaseLock")
# The first and the longest pause between two attempts, in seconds.
_PAUSE, _MAX_PAUSE = 0.02, 1.0
# How often a call that ends a transaction asks standbys after its time is over. A proxy may choose another coordinator
# for each request, and a stopping owner waits for a transaction that has not ended.
_MAX_LATE_ENDINGS = 32


class Timeouts(NamedTuple):
    """How long a call may take, in seconds."""

    #: One attempt.
    attempt: float
    #: All attempts, while none of them can have had an effect.
    start: float
    #: All attempts, once one may have had an effect.
    total: float
    #: When a running attempt is given up, by time.monotonic.
    deadline: float = float("inf")


class Coordinators:
    """The coordinators that share a log. One of them is active, and the standbys refuse calls."""

    def __init__(self, urls: Sequence[str], tls: TLS | None, token: str | Callable[[], str] | None) -> None:
        if not urls:
            raise ValueError("url must name a coordinator")
        self.endpoints = [Endpoint(url, tls) for url in urls]
        self._tokens = TokenSource(token)
        self._mutex = ProcessMutex()
        # How often the client has moved on to the next endpoint.
        self._failovers = 0
        self._keep_alive = KeepAlive(self.endpoints, self._tokens.get_header)

    def call(
        self,
        method: str,
        request: Mapping[str, Any],
        timeouts: Timeouts,
        *,
        once: bool = False,
        cancellation: Cancellation | None = None,
        headers: str = "",
        first_headers: str = "",
        unused: Collection[str] = (),
    ) -> dict[str, Any]:
        """Calls a method until it has a definite response or the time is over. Raises the last attempt's CallError.

        The error's `is_uncertain` covers all attempts. With `once`, a refusal does not settle what an earlier attempt
        has done. Headers are whole lines, and only the first attempt sends `first_headers`. The call does not wait
        for the end of an outage at an `unused` resource.
        """
        path, body = _get_path(method), json.dumps(request)
        begun, pause, is_uncertain, late_attempts = time.monotonic(), _PAUSE, False, 0
        id = request.get("transactionId", "")
        ended_id, can_abandon = id if method in _ENDING_METHODS else "", True
        max_late_attempts = max(len(self.endpoints), _MAX_LATE_ENDINGS if ended_id else 0)
        while True:
            failovers = self._failovers
            endpoint = self.endpoints[failovers % len(self.endpoints)]
            attempt = self._keep_alive.start_attempt(endpoint, can_abandon=can_abandon)
            try:
                authorization = self._tokens.get_header()
                lines = f"{headers}{first_headers}{authorization}Gavel-Call: {attempt.id}\r\n"
                timeout = min(timeouts.attempt, max(timeouts.deadline - time.monotonic(), _PAUSE))
                status, content = endpoint.post(path, lines, body, timeout, cancellation, attempt=attempt)
                response = decode_response(method, status, content, endpoint.url, id)
                new = response if method == "BeginTransaction" and "existing" not in response else response.get("next")
                self._keep_alive.record_success(endpoint if attempt.is_tracked else None, authorization, ended_id, new)
                return response
            except CallError as failure:
                is_uncertain = failure.is_uncertain = not failure.is_outcome and (is_uncertain or failure.is_uncertain)
                failure.is_final |= not is_uncertain and all(other.is_wrong_address for other in self.endpoints)
                is_refused = failure.is_final and not (once and is_uncertain)
                is_refused |= method in ISOLATION_METHODS and failure.reason in LAG_REASONS
                is_refused |= failure.is_outage_of(unused)
                # A retry would keep the rows locked. A prepared branch keeps its rows anyway.
                is_refused |= failure.is_outage and HAS_WORK in headers and method != AWAIT_DECISION
                if failure.is_outcome or is_refused or (cancellation and cancellation.is_cancelled()):
                    raise
                # Even if this call has no time left, the next call must not wait for the same silent coordinator.
                if not failure.is_outage:
                    self._fail_over(failovers)
                is_late = time.monotonic() + pause > begun + (timeouts.total if is_uncertain else timeouts.start)
                if is_late:
                    late_attempts += 1
                    # A process that was paused must not give up after a standby's refusal without trying the others.
                    if failure.reason != "STANDBY" or late_attempts >= max_late_attempts:
                        raise
            finally:
                self._keep_alive.end_attempt(attempt, ended_id)
            can_abandon &= not attempt.is_abandoned  # A slow proxy could make every attempt look lost.
            if not is_late:
                time.sleep(pause * random.uniform(0.5, 1))
            pause, first_headers = min(pause * 1.6, _MAX_PAUSE), ""

    def notify(self, method: str, request: Mapping[str, Any], timeout: float) -> None:
        """Delivers a request at most once. Its CallError does not change the coordinator that other calls use."""
        first = self._failovers % len(self.endpoints)
        endpoints = self.endpoints[first:] + self.endpoints[:first]
        for endpoint in endpoints:
            try:
                headers, body = self._tokens.get_header(), json.dumps(request)
                response = endpoint.post(_get_path(method), headers, body, timeout, None, attempt=Attempt(""))
                decode_response(method, *response, endpoint.url)
                return
            except CallError as failure:
                if failure.is_uncertain or failure.is_final or failure.is_outage or endpoint is endpoints[-1]:
                    raise

    def get_generation(self) -> object:
        """Returns a value that changes with the coordinator and with the token."""
        try:
            return self._failovers, self._tokens.get_token()
        except CallError:  # The next call reports it.
            return object()

    def close(self) -> None:
        """Closes the idle connections."""
        self._keep_alive.close()
        for endpoint in self.endpoints:
            endpoint.close()

    def _fail_over(self, failovers: int) -> None:
        """Moves on to the next endpoint, unless another thread has done so."""
        with self._mutex.get():
            if self._failovers == failovers:
                self._failovers += 1


def _get_path(method: str) -> str:
    method = _ALIASES.get(method, method)
    return f"/gavel.v1.{'LockService' if method in _LOCK_METHODS else 'TransactionService'}/{method}"
