"""Registered engines and session factories of SQLAlchemy."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from typing import Any

import sqlalchemy
from sqlalchemy import event

from ._driver import require_version
from ._scope import is_claimed
from ._source import Source
from ._sqlalchemy import check_bind_type, defer_begin_listeners


class EngineSource(Source):
    def __init__(self, engine: Any) -> None:
        check_bind_type(engine)
        self._engine = engine
        self.asynchronous = hasattr(engine, "sync_engine")
        blocking = engine.sync_engine if self.asynchronous else engine
        event.listen(blocking, "before_cursor_execute", self._check_statement)
        event.listen(blocking, "engine_connect", defer_begin_listeners)

    async def acquire(self, timeout: float) -> Any:
        return self.pinned or await self._resolve(self._engine.connect())

    async def release(self, handle: Any) -> None:
        if handle is not self.pinned:
            await self._resolve(handle.close())

    @contextlib.asynccontextmanager
    async def pin(self) -> AsyncIterator[Any]:
        require_version("SQLAlchemy", sqlalchemy.__version__, "2.0")
        connection = await self._resolve(self._engine.connect())
        try:
            await self._resolve(connection.begin())
            yield connection
        finally:
            await self._resolve(connection.close())

    async def _resolve(self, result: Any) -> Any:
        return await result if self.asynchronous else result

    def _check_statement(self, connection: Any, *_: object) -> None:
        if not is_claimed(connection.connection.driver_connection):
            is_pinned = connection is getattr(self.pinned, "sync_connection", None)
            self.check_unjoined(self.pinned if is_pinned else connection)


class SessionSource(EngineSource):
    def __init__(self, factory: Any, engine: Any) -> None:
        self.factory = factory
        self._is_scoped = hasattr(factory, "session_factory")
        self._options: dict[str, Any] = getattr(factory.session_factory if self._is_scoped else factory, "kw", {})
        self.bind = engine
        engine = engine or self._options.get("bind")
        if not hasattr(engine, "pool"):
            raise ValueError("the session factory has no default engine: write register(name, factory, bind=engine)")
        super().__init__(engine)

    async def acquire(self, timeout: float) -> Any:
        return self.factory()

    async def release(self, handle: Any) -> None:
        if not self._is_scoped:  # A scoped session belongs to the framework.
            await super().release(handle)

    @contextlib.asynccontextmanager
    async def pin(self) -> AsyncIterator[Any]:
        """Also binds the factory to the connection, so sessions outside gavel's transactions are rolled back too."""
        options, bind = dict(self._options), self.bind
        async with super().pin() as connection:

            def rebind(engine: Any) -> Any:
                return connection if engine is self._engine else engine

            await self._remove_scoped_session()
            self.bind = rebind(bind)
            binds = {key: rebind(engine) for key, engine in (options.get("binds") or {}).items()}
            self._options.update(
                bind=rebind(options.get("bind")), binds=binds, join_transaction_mode="create_savepoint"
            )
            try:
                yield connection
            finally:
                self.bind = bind
                self._options.clear()
                self._options.update(options)
                await self._remove_scoped_session()

    def has_unjoined_changes(self) -> bool:
        try:
            if not (self._is_scoped and self.factory.registry.has()):
                return False
        except RuntimeError:  # Flask's scope function raises it outside a request, where no session exists.
            return False
        session = getattr(self.factory(), "sync_session", None) or self.factory()
        return not (is_claimed(session) or session._is_clean())

    async def _remove_scoped_session(self) -> None:
        if self._is_scoped:
            await self._resolve(self.factory.remove())
