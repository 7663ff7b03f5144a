"""Repeats work whose error is retryable."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Awaitable, Callable
from typing import TypeVar

from ._errors import retryable

T = TypeVar("T")

# The limits of the first and of any pause, in seconds.
_PAUSE, _MAX_PAUSE = 0.02, 1.0


def retry(attempt: Callable[[], T], retries: int) -> T:
    for failures in range(_checked(retries)):
        try:
            return attempt()
        except Exception as error:
            if not retryable(error):
                raise
        time.sleep(_pause(failures))
    return attempt()


async def retry_async(attempt: Callable[[], Awaitable[T]], retries: int) -> T:
    for failures in range(_checked(retries)):
        try:
            return await attempt()
        except Exception as error:
            if not retryable(error):
                raise
        await asyncio.sleep(_pause(failures))
    return await attempt()


def _checked(retries: int) -> int:
    if retries < 0:
        raise ValueError(f"retries must be at least 0 (got {retries})")
    return retries


def _pause(failures: int) -> float:
    """Pauses are jittered to avoid repeated collisions."""
    return min(_PAUSE * 2.0 ** min(failures, 10), _MAX_PAUSE) * random.uniform(0.5, 1)
