"""Takes the connections of SQLAlchemy's sessions through the pool gate."""

from __future__ import annotations

import contextlib
from collections.abc import Coroutine, Iterator
from typing import Any, TypeVar

from sqlalchemy import util
from sqlalchemy.engine import Engine
from sqlalchemy.pool import QueuePool

from ..._core.pool_gate import PoolLimit
from ..._scope import Scope
from ..._tasks import run_blocking
from . import private_names

T = TypeVar("T")


def run_from_library(coroutine: Coroutine[Any, Any, T], asynchronous: bool) -> T:
    """With asyncio, the caller must be in SQLAlchemy's greenlet."""
    return util.await_only(coroutine) if asynchronous else run_blocking(coroutine)


@contextlib.contextmanager
def enter_from_library(block: contextlib.AbstractAsyncContextManager[None], asynchronous: bool) -> Iterator[None]:
    """Is `run_from_library` for a block that does not depend on the error of its body."""
    run_from_library(block.__aenter__(), asynchronous)
    try:
        yield
    finally:
        run_from_library(block.__aexit__(None, None, None), asynchronous)


def get_pool_limit(engine: Any) -> PoolLimit:
    pool = engine.pool
    if not isinstance(pool, QueuePool):
        return PoolLimit(pool, 0)
    private_names.QUEUE_POOL.require(pool)
    overflow = pool._max_overflow  # No public method returns it. -1 means no limit.
    has_limit = pool.size() > 0 and overflow >= 0
    return PoolLimit(pool, pool.size() + overflow if has_limit else 0)


@contextlib.contextmanager
def admit_session(scope: Scope, resource: str, session: Any, bind: Any) -> Iterator[None]:
    """Returns the block in which a session connects. With asyncio, it must run in SQLAlchemy's greenlet."""
    user, limit = scope.owner.pool_user, get_pool_limit(bind.engine)
    if isinstance(bind, Engine) and bind not in getattr(session.get_transaction(), "_connections", {}):
        run_from_library(user.request(scope, resource, limit), scope.asynchronous)
    yield
    user.connect(resource, limit)
