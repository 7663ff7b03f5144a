"""Describes the end of a transaction."""

from __future__ import annotations

import logging
import time

from .._branch.branch import Branch, OrdinaryBranch
from .._errors import Committed, Error, InDoubt, log
from .._scope import Scope
from .._transport.service import TransactionService
from .retries import will_retry

_WAIT_ADVICE = "; it may still wait for a standby and appear later, so run error.wait_sql before you check the data"


def report_failure(service: TransactionService, scope: Scope, error: BaseException | None) -> str:
    """Reports the transaction if a database's error has ended it. Returns the reason for its rollback, or ""."""
    failure = scope.database_errors.find_cause(error)
    has_expired = scope.id and time.monotonic() >= scope.deadline  # The coordinator counts an expiry itself.
    if failure and not (scope.is_test_mode or has_expired or will_retry(error)):
        service.failures.record(failure, has_id=bool(scope.id))
    return str(failure or "")


def describe_interruption(scope: Scope, error: BaseException) -> Error:
    if scope.committed:
        message = f"{scope} is committed, but was interrupted afterwards: {error!r}; do not repeat the work"
        return Committed(message, id=scope.id, reason="HOOK_FAILED")
    message = f"the commit of {scope} was interrupted, and it may have committed: {error!r}"
    branches = (claim for claim in scope.claims.values() if isinstance(claim, (Branch, OrdinaryBranch)))
    wait_sql = None if scope.id else next((branch.driver.wait_sql for branch in branches), None)
    return InDoubt(message + _WAIT_ADVICE, wait_sql=wait_sql) if wait_sql else InDoubt(message, id=scope.id)


def describe_hook_failure(scope: Scope, error: Exception) -> Committed:
    message = f"{scope} is committed, but a hook has failed afterwards: {error!r}; do not repeat the work"
    failure = Committed(message, id=scope.id, reason="HOOK_FAILED")
    failure.__cause__ = error
    return failure


def log_outcome(scope: Scope, *, is_heuristic: bool = False) -> None:
    """All clients log the same line."""
    if not log.isEnabledFor(logging.DEBUG):
        return
    if is_heuristic or scope.hazard:
        outcome = "heuristic"
    else:
        outcome = "committed" if scope.committed else "unknown" if scope.may_have_committed else "rolled_back"
    duration = (time.monotonic() - scope.created_at) * 1000
    log.debug("transaction ended: id=%s outcome=%s duration_ms=%d", scope.id or "none", outcome, duration)
