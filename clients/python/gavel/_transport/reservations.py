"""A *reservation* is a transaction that begins only to get the name of a branch that may stay alone."""

from __future__ import annotations

import atexit
import os
import time
from collections.abc import Callable
from concurrent.futures import Future, wait
from typing import Any

from .._errors import log
from .._fork import register_reset
from .._tasks import bind_context, run_in_thread
from .coordinators import Coordinators, Timeouts
from .prefetch import BeginRequest
from .responses import CallError

# In seconds. The retries are enough to replace a dead connection, or to skip a standby. The probes stop one period
# after the last transaction.
_ATTEMPT, _RETRY_PERIOD, _PROBE_PAUSE, _PROBE_PERIOD = 2.0, 0.25, 0.1, 60.0
# The active coordinator refuses this id of another log with a final error.
_FOREIGN_ID = "00000001-0001-8001-8000-000100000001"
# Any other reason concerns only one resource or one request.
_NOT_SERVING = ("", "STANDBY", "FENCED")

_endings: set[Future[None]] = set()
register_reset(_endings.clear)


@atexit.register
def _await_endings() -> None:
    """The coordinator would count a script's last reservation as the transaction of a lost client."""
    wait(_endings.copy(), _ATTEMPT)


class Reservations:
    """Remembers that no coordinator serves, so work that needs none does not wait."""

    def __init__(self, coordinators: Coordinators) -> None:
        self._coordinators = coordinators
        # By process id, because the thread of the probes does not survive a fork.
        self._outages: dict[int, CallError] = {}
        self._probe_until = 0.0

    def reserve(self, request: BeginRequest) -> dict[str, Any] | None:
        """Returns None if no coordinator can begin the transaction now."""
        self._probe_until = time.monotonic() + _PROBE_PERIOD
        if os.getpid() in self._outages:
            return None
        timeouts = Timeouts(min(_ATTEMPT, request.timeout / 3), _RETRY_PERIOD, _RETRY_PERIOD)
        try:
            return self._coordinators.call("BeginTransaction", request.encode(), timeouts, unused=request.resources)
        except CallError as failure:
            # Work without a name would bypass the drain of a resource.
            if not failure.is_outage and (failure.is_final or failure.reason == "RESOURCE_UNAVAILABLE"):
                raise
            if failure.reason in _NOT_SERVING and self._outages.setdefault(os.getpid(), failure) is failure:
                log.warning("no coordinator is available, so a transaction can use only one database: %s", failure)
                self._start_probes()
            return None

    def end_in_background(self, end: Callable[[], None]) -> None:
        try:
            call = run_in_thread(end)
        except RuntimeError as error:  # It must not replace the transaction's outcome.
            log.debug("a reservation ends at its timeout, because no thread can start: %s", error)
        else:
            _endings.add(call)
            call.add_done_callback(_endings.discard)

    def close(self) -> None:
        self._probe_until = 0.0
        _await_endings()

    def _start_probes(self) -> None:
        try:
            run_in_thread(bind_context(self._await_coordinator))
        except BaseException:
            self._outages.clear()
            raise

    def _await_coordinator(self) -> None:
        try:
            while time.monotonic() < self._probe_until and not self._is_serving():
                time.sleep(_PROBE_PAUSE)
        finally:
            self._outages.clear()

    def _is_serving(self) -> bool:
        try:
            self._coordinators.call("GetTransaction", {"transactionId": _FOREIGN_ID}, Timeouts(_ATTEMPT, 0, 0))
        except CallError as failure:
            return failure.is_final
        return True
