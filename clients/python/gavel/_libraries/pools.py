"""Registered pools. A connection that the program takes from such a pool itself is watched until it goes back."""

from __future__ import annotations

import contextlib
import inspect
from collections.abc import AsyncIterator
from contextvars import ContextVar
from typing import Any

from .._branch.driver import Driver, unjoined_checks
from .._core.pool_gate import PoolLimit
from .._core.pool_wait import current_wait
from .._core.source import Source
from . import asyncpg
from .find_driver import find_driver, is_instance, is_sqlalchemy, unwrap

# How long a fixture waits for a connection, and how long asyncpg may take to reset one, in seconds.
_POOL_TIMEOUT = 30.0

# A transaction or fixture is taking its connection.
_is_own_call = ContextVar("gavel_own_pool_call", default=False)


def find_source(target: Any, bind: object) -> Source:
    """Returns the source for an argument of `Client.register`. Raises TypeError, with advice, if there is none."""
    if isinstance(target, Source):
        return target
    if is_sqlalchemy(target, "sessionmaker", "scoped_session", "async_sessionmaker", "async_scoped_session"):
        from .sqlalchemy.sources import SessionSource

        return SessionSource(target, bind)
    if bind is not None:
        raise TypeError("bind is for a session factory of SQLAlchemy")
    if is_sqlalchemy(target, "Engine", "AsyncEngine"):
        from .sqlalchemy.sources import EngineSource

        return EngineSource(target)
    for module, name, create in (
        ("psycopg_pool", "ConnectionPool", _Pool),
        ("psycopg_pool", "AsyncConnectionPool", _AsyncPsycopgPool),
        ("psycopg2.pool", "AbstractConnectionPool", _Psycopg2Pool),
        ("asyncpg", "Pool", _AsyncpgPool),
    ):
        if is_instance(target, module, name):
            return create(target)
    raise TypeError(
        f"a {type(target).__module__}.{type(target).__name__} cannot be registered: pass a pool of psycopg, psycopg2 "
        "or asyncpg, or an engine or sessionmaker of SQLAlchemy"
    )


class _Pool(Source):
    """A blocking pool of psycopg 3. The subclasses override what differs in the other libraries."""

    #: The pool's methods that lend a connection and take it back.
    get_method, put_method = "getconn", "putconn"

    def __init__(self, pool: Any) -> None:
        self._pool = pool
        # A test suite may register the pool with many clients. The last one watches it.
        attributes = getattr(pool, "__dict__", {})
        for name, wrapper in getattr(pool, "_gavel_wrappers", {}).items():
            if attributes.get(name) is getattr(type(pool), name):
                attributes[name] = wrapper
        base = pool.__class__ = getattr(pool, "_gavel_base", type(pool))
        get = self._get_watched_async if self.asynchronous else self._get_watched
        # asyncpg's pool has slots, so only a subclass can replace its methods.
        methods = {self.get_method: staticmethod(get), self.put_method: staticmethod(self._put_watched)}
        # A wrapper that the program has set on the pool would hide the method of the subclass.
        wrappers = {name: attributes[name] for name in methods.keys() & attributes.keys()}
        self._base, self._wrappers = base, wrappers
        members = {"__slots__": (), "_gavel_base": base, "_gavel_wrappers": wrappers, **methods}
        pool.__class__ = type(base.__name__, (base,), members)
        for name in wrappers:
            setattr(pool, name, getattr(type(pool), name))

    def _find_original(self, name: str) -> Any:
        """Looks a method up at each call, because a mock or tracer may replace it on the library's class."""
        if name in self._wrappers:
            return self._wrappers[name]
        method = inspect.getattr_static(self._base, name)
        return method.__get__(self._pool, self._base) if hasattr(method, "__get__") else method

    def _get(self, *args: Any) -> Any:
        """Calls the pool as the program would, so a mock on the pool sees the call."""
        return getattr(self._pool, self.get_method)(*args)

    def _put(self, connection: Any, **options: Any) -> Any:
        return getattr(self._pool, self.put_method)(connection, **options)

    def get_limit(self) -> PoolLimit | None:
        return PoolLimit(self._pool, self._pool.max_size)

    async def acquire(self, timeout: float) -> Any:
        return self.pinned or await self._take_unwatched(timeout)

    async def _take_unwatched(self, timeout: float) -> Any:
        token = _is_own_call.set(True)
        try:
            return await self._take_connection(timeout)
        finally:
            _is_own_call.reset(token)

    def discard(self, driver: Driver) -> None:
        if not self.pinned:
            driver.close()

    async def release(self, handle: Any) -> None:
        if handle is not self.pinned:
            await self._return_connection(handle)

    @contextlib.asynccontextmanager
    async def pin(self) -> AsyncIterator[Any]:
        async with contextlib.AsyncExitStack() as stack:
            connection = await self._take_unwatched(_POOL_TIMEOUT)
            stack.push_async_callback(self._return_connection, connection)
            await self._begin_fixture(connection, stack)
            yield connection

    async def _take_connection(self, timeout: float) -> Any:
        timeout = min(timeout, self._pool.timeout)
        # Short, repeated waits would lose their place in the pool's queue.
        if (wait := current_wait.get()) and not self._pool.get_stats()["pool_available"]:
            return wait.call_in_thread(lambda: self._get(timeout), self._put)
        return self._get(timeout)

    async def _return_connection(self, connection: Any) -> None:
        self._put(connection)

    async def _begin_fixture(self, connection: Any, stack: contextlib.AsyncExitStack) -> None:
        stack.enter_context(connection.transaction(force_rollback=True))

    def _get_watched(self, *args: Any, **kwargs: Any) -> Any:
        return self._watch_connection(self._find_original(self.get_method)(*args, **kwargs))

    async def _get_watched_async(self, *args: Any, **kwargs: Any) -> Any:
        return self._watch_connection(await self._find_original(self.get_method)(*args, **kwargs))

    def _watch_connection(self, connection: Any) -> Any:
        if not (_is_own_call.get() or getattr(connection, "closed", False)):  # psycopg2 lends closed connections too.
            unjoined_checks[find_driver(connection).key] = self.check_unjoined
        return connection

    def _put_watched(self, *args: Any, **kwargs: Any) -> Any:
        connection = unwrap(args[0] if args else kwargs.get("conn", kwargs.get("connection")))
        connection = asyncpg.resolve_proxy(connection)
        if connection in unjoined_checks:
            del unjoined_checks[connection]
        return self._find_original(self.put_method)(*args, **kwargs)


class _AsyncPsycopgPool(_Pool):
    asynchronous = True

    async def _take_connection(self, timeout: float) -> Any:
        return await self._get(min(timeout, self._pool.timeout))

    async def _return_connection(self, connection: Any) -> None:
        await self._put(connection)

    async def _begin_fixture(self, connection: Any, stack: contextlib.AsyncExitStack) -> None:
        await stack.enter_async_context(connection.transaction(force_rollback=True))


class _Psycopg2Pool(_Pool):
    def get_limit(self) -> None:
        """An exhausted pool of psycopg2 raises an error, and never waits."""

    async def _take_connection(self, timeout: float) -> Any:
        return self._get()

    async def _begin_fixture(self, connection: Any, stack: contextlib.AsyncExitStack) -> None:
        driver = find_driver(connection)
        stack.push_async_callback(driver.reset)
        await driver.execute(await driver.begin())


class _AsyncpgPool(_Pool):
    asynchronous = True
    get_method, put_method = "_acquire", "release"

    def __init__(self, pool: Any) -> None:
        asyncpg.POOL.require(pool)
        super().__init__(pool)

    def get_limit(self) -> PoolLimit:
        return PoolLimit(self._pool, self._pool.get_max_size())

    async def _take_connection(self, timeout: float) -> Any:
        return await self._get(timeout)

    async def _return_connection(self, connection: Any) -> None:
        await self._put(connection, timeout=_POOL_TIMEOUT)

    async def _begin_fixture(self, connection: Any, stack: contextlib.AsyncExitStack) -> None:
        transaction = connection.transaction()
        await transaction.start()
        stack.push_async_callback(transaction.rollback)
