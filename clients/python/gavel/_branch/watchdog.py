"""One thread ends the waits of all branches of a process. A fast statement costs it nothing."""

from __future__ import annotations

import contextvars
import threading
import time
from collections.abc import Callable
from typing import Any

from .._errors import log
from .._fork import register_reset, reset_if_forked
from .._tasks import bind_context, run_in_thread
from .._threads import start_thread
from .._transport.coordinators import HAS_WORK, Timeouts
from .._transport.http import Cancellation
from .._transport.responses import CallError
from .branch import Branch

# In seconds: the pause between two checks, and the time after which a statement counts as waiting.
_TICK, _SLOW = 0.1, 0.2
#: How long a statement may keep the program waiting after its transaction has failed or expired, in seconds.
GRACE = 10.0


class _Wait:
    """A statement that the watchdog has seen running."""

    def __init__(self, branch: Branch, statement: int) -> None:
        self.statement = statement
        self.cancellation = Cancellation()
        self._branch = branch
        self._since = time.monotonic()
        self._failed_since: float | None = None
        self._reported = False
        self._is_database_silent = False

    def advance(self) -> None:
        branch, now = self._branch, time.monotonic()
        if branch.scope.has_failed():
            self._failed_since = self._failed_since or now
            if now - self._failed_since > GRACE or self._is_database_silent:
                branch.driver.disconnect()
            else:
                # It is repeated, because a request that arrives before the statement has no effect.
                branch.cancel(self.statement)
        elif now - self._since >= _SLOW and not self._reported and not branch.is_ending and branch.scope.id:
            self._reported = True
            run_in_thread(bind_context(self._await_deadlock))

    def _await_deadlock(self) -> None:
        branch, scope = self._branch, self._branch.scope
        request: dict[str, Any] = {"wait": {"transactionId": scope.id, "resource": branch.resource}}
        if branch.is_preparing:
            request["wait"]["ending"] = True
        branches = [claim for claim in list(scope.claims.values()) if isinstance(claim, Branch)]
        if sessions := [session for other in branches if (session := other.describe_session())]:
            request["wait"]["sessions"] = sessions
        left = max(scope.deadline - time.monotonic(), _TICK)
        try:
            answer = scope.coordinators.call(
                "AwaitDeadlock", request, Timeouts(left, left, left), cancellation=self.cancellation, headers=HAS_WORK
            )
        except CallError as failure:
            log.debug("no answer about a deadlock of %s: %s", scope.id, failure)
            if failure.is_outage and branch.running_statement() == self.statement:
                self._is_database_silent = scope.has_outage = True
                why = failure.metadata.get("message", str(failure))
                scope.fail(why, resource=branch.resource, reason=failure.reason, retryable=True)
            return
        # The wait may have ended while the answer was on its way.
        if answer.get("cycle") and branch.running_statement() == self.statement:
            cycle = ", ".join(f"{w.get('transactionId')} waits at {w.get('resource')}" for w in answer["cycle"])
            kind = "over several databases" if len(answer["cycle"]) > 1 else "with a backup's lock"
            scope.fail(f"deadlock {kind} ({cycle})", resource=branch.resource, sqlstate="40P01", retryable=True)


class _Watchdog:
    """Its thread runs while there are branches or scheduled calls."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self._mutex = threading.Lock()
        self._branches: dict[Branch, contextvars.Context] = {}
        self._scheduled: dict[Callable[[], None], tuple[float, contextvars.Context]] = {}
        self._running = False

    def add(self, branch: Branch) -> None:
        reset_if_forked()
        with self._mutex:
            self._branches[branch] = contextvars.copy_context()
            self._ensure_thread()

    def remove(self, branch: Branch) -> None:
        with self._mutex:
            self._branches.pop(branch, None)

    def schedule(self, call: Callable[[], None], delay: float) -> None:
        """Makes a call in another thread after a delay in seconds, unless `unschedule` comes first."""
        reset_if_forked()
        with self._mutex:
            self._scheduled[call] = time.monotonic() + delay, contextvars.copy_context()
            self._ensure_thread()

    def unschedule(self, call: Callable[[], None]) -> None:
        self._scheduled.pop(call, None)

    def _ensure_thread(self) -> None:
        if not self._running:
            start_thread("gavel-watchdog", self._watch_branches)
            self._running = True

    def _start_due_calls(self) -> None:
        for call, (due, context) in self._scheduled.copy().items():
            if due <= time.monotonic() and self._scheduled.pop(call, None) is not None:
                try:
                    run_in_thread(context.run, call)
                except RuntimeError:
                    log.exception("no thread could be started to watch a wait")

    def _watch_branches(self) -> None:
        waits: dict[Branch, _Wait] = {}
        running = True
        while running:
            time.sleep(_TICK)
            with self._mutex:
                branches = dict(self._branches)
                running = self._running = bool(branches or self._scheduled)
            self._start_due_calls()
            before, waits = waits, {}
            for branch, context in branches.items():
                try:
                    statement = branch.running_statement()
                    if statement is not None:
                        same = branch in before and before[branch].statement == statement
                        waits[branch] = before.pop(branch) if same else _Wait(branch, statement)
                        context.run(waits[branch].advance)
                except Exception:
                    log.exception("the wait at %s could not be watched", branch.resource)
            for wait in before.values():
                wait.cancellation.cancel()


watchdog = _Watchdog()
# The thread does not survive a fork, and the branches belong to the parent.
register_reset(watchdog.reset)
