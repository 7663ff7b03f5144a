"""Repeats work whose error is retryable."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from typing import TypeVar

from .._errors import CONFLICT_MARK, Committed, Heuristic, InDoubt, retryable, sqlstate
from .._scope import Scope

T = TypeVar("T")

# The limits of the first and of any pause, in seconds.
_PAUSE, _MAX_PAUSE = 0.02, 1.0

_has_attempts_left: ContextVar[bool] = ContextVar("gavel_has_attempts_left", default=False)


def will_retry(error: BaseException | None) -> bool:
    """Reports whether the caller's work runs again if it ends with this error."""
    return error is not None and _has_attempts_left.get() and retryable(error)


def mark_conflict(error: BaseException, scope: Scope) -> None:
    """Makes a block's exception retryable if a conflict has caused it, and nothing can have committed."""
    vars(error).pop(CONFLICT_MARK, None)  # The mark may come from another transaction.
    if scope.may_have_committed or scope.hazard or retryable(error) or not isinstance(error, Exception):
        return
    chain: list[BaseException] = [error]
    for link in chain:
        for cause in link.__cause__, link.__context__:
            if cause is not None and all(cause is not known for known in (scope.earlier_error, *chain)):
                chain.append(cause)
    if any(isinstance(link, (Committed, Heuristic, InDoubt)) for link in chain):
        return
    codes = set(map(sqlstate, chain))
    if scope.has_failed():
        codes.add(sqlstate(scope.error()))
    if failure := scope.database_errors.find_cause(None):
        codes.add(failure.sqlstate)
    if codes & {"40001", "40P01"}:
        vars(error)[CONFLICT_MARK] = True


def retry(attempt: Callable[[], T], retries: int) -> T:
    for failures in range(_validate_retries(retries)):
        token = _has_attempts_left.set(True)
        try:
            return attempt()
        except Exception as error:
            if not retryable(error):
                raise
        finally:
            _has_attempts_left.reset(token)
        time.sleep(_choose_pause(failures))
    return attempt()


async def retry_async(attempt: Callable[[], Awaitable[T]], retries: int) -> T:
    for failures in range(_validate_retries(retries)):
        token = _has_attempts_left.set(True)
        try:
            return await attempt()
        except Exception as error:
            if not retryable(error):
                raise
        finally:
            _has_attempts_left.reset(token)
        await asyncio.sleep(_choose_pause(failures))
    return await attempt()


def _validate_retries(retries: int) -> int:
    if retries < 0:
        raise ValueError(f"retries must be at least 0 (got {retries})")
    return retries


def _choose_pause(failures: int) -> float:
    """Pauses are jittered to avoid repeated collisions."""
    return min(_PAUSE * 2.0 ** min(failures, 10), _MAX_PAUSE) * random.uniform(0.5, 1)
