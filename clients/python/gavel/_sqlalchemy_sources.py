"""Registered engines and session factories of SQLAlchemy."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from typing import Any

import sqlalchemy
from sqlalchemy import event
from sqlalchemy.orm import Session

from ._driver import require_version
from ._scope import current_scope, is_claimed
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

    def is_used_by(self, session: Session) -> bool:
        """Reports whether a session uses the engine, other than through a connection that has joined."""
        engine = getattr(self._engine, "sync_engine", self._engine)
        return any(bind.engine is engine and not is_claimed(bind) for bind in _list_binds(session))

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

    def is_used_by(self, session: Session) -> bool:
        if _list_binds(session):
            return super().is_used_by(session)
        # Flask-SQLAlchemy chooses the engine in get_bind. Each sessionmaker has its own subclass.
        maker = self.factory.session_factory if self._is_scoped else self.factory
        return type(session) is getattr(maker, "class_", None)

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


def _list_binds(session: Session) -> list[Any]:
    binds = getattr(session, "binds", None) or getattr(session, "_Session__binds", {})  # private before 2.1
    return [bind for bind in (session.bind, *binds.values()) if bind is not None]


@event.listens_for(Session, "before_attach")
def _refuse_unjoined_object(session: Session, _: object) -> None:
    """Session.add sends no statement, so the transaction would commit without the object."""
    scope = current_scope()
    if scope is None or is_claimed(session):
        return
    for resource, source in scope.owner.options.registry.sources.items():
        if isinstance(source, EngineSource) and source.is_used_by(session):
            scope.check()
            raise scope.refuse(
                f"the session has not joined: add the object to client.join({resource!r}), or within gavel.detached()"
            )
