"""Registered engines and session factories of SQLAlchemy."""

from __future__ import annotations

import contextlib
import functools
import weakref
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any

import sqlalchemy
from sqlalchemy import event, util
from sqlalchemy.orm import Session
from sqlalchemy.orm.state import InstanceState

from ..._branch.driver import Driver, unjoined_checks
from ..._core.pool_gate import PoolLimit
from ..._core.source import Source, session_sources
from ..._scope import Scope, current_scope, is_claimed, list_entered
from ..branches import LocalSettings, Sender, track_settings
from ..compatibility import require_version
from ..find_driver import get_psycopg2_factory, unwrap, watch_new_connection
from . import private_names
from .adapters import (
    check_bind_type,
    create_pooled_driver,
    defer_begin_listeners,
    has_changes,
    joins_itself,
    list_binds,
)
from .pools import get_pool_limit
from .views import set_outer

_DRIVER_KEY, _LOAN_KEY = "gavel_driver", "gavel_loan"

BEGUN_OUTSIDE = (
    "the session's transaction began outside the block: call the session's commit() before the block, or use the "
    "session within gavel.detached()"
)


class EngineSource(Source):
    #: The local settings of the rollback fixture's connection.
    pinned_settings: LocalSettings | None = None

    def __init__(self, engine: Any) -> None:
        check_bind_type(engine)
        self._engine, self._limit = engine, PoolLimit(None, 0)
        #: The last result of `list_candidates`, after its arguments.
        self.last_candidates: tuple[object, list[str]] = None, []
        self.asynchronous = hasattr(engine, "sync_engine")
        blocking = engine.sync_engine if self.asynchronous else engine
        # Any connection event slows each statement down. The dialect's events do not.
        for name in "do_execute", "do_executemany", "do_execute_no_params":
            event.listen(blocking, name, self._check_statement)
        had_events = blocking._has_events
        event.listen(blocking, "engine_connect", defer_begin_listeners)
        if not had_events:  # That listener matters only once the program has its own, which turn the events on.
            vars(blocking).pop("_has_events", None)
        event.listen(blocking, "checkout", self._watch_driver)
        _track_edits()
        session_sources[id(self)] = self
        if type(self) is EngineSource:  # The variants of an engine share its dialect.
            if not hasattr(blocking.dialect, "_gavel_source"):
                blocking.dialect.connect = functools.partial(
                    _connect_watched, blocking.driver, blocking.dialect.connect
                )
            blocking.dialect._gavel_source = self

    def has_unjoined_changes(self, scope: Scope) -> bool:
        return any(_has_unjoined_changes(s) and self.is_used_by(s) for s in list(scope.edited_sessions))

    def is_used_by(self, session: Session) -> bool:
        """Reports whether a session uses the engine, other than through a connection that has joined."""
        return any(self.has_pool_of(bind) and not is_claimed(bind) for bind in list_binds(session))

    def has_pool_of(self, bind: Any) -> bool:
        """execution_options() returns another engine with the same pool."""
        return bind.engine.pool is self._engine.pool

    def get_limit(self) -> PoolLimit | None:
        return None if self.factory else self.get_pool_limit()  # A session connects during its join.

    def get_pool_limit(self) -> PoolLimit:
        if self._limit.pool is not self._engine.pool:  # dispose() replaces the pool.
            self._limit = get_pool_limit(self._engine)
        return self._limit

    async def acquire(self, timeout: float) -> Any:
        return self.pinned or await self._await_result(self._engine.connect())

    async def before_return(self, handle: Any) -> None:
        """The program is a new user of a connection that a session has taken."""
        connection = getattr(handle, "sync_connection", handle)
        if getattr(connection, "_gavel_lacks_outer", False):
            connection._gavel_lacks_outer = False
            if self.asynchronous:
                await util.greenlet_spawn(self._begin_outer, connection)
            else:
                self._begin_outer(connection)

    def _begin_outer(self, connection: Any) -> None:
        engine = getattr(self._engine, "sync_engine", self._engine)
        connection._gavel_users.add(connection, engine, has_checked_out=False)
        engine.dispatch.begin(connection)

    async def release(self, handle: Any) -> None:
        if handle is not self.pinned:
            await self._await_result(handle.close())

    @contextlib.asynccontextmanager
    async def pin(self) -> AsyncIterator[Any]:
        require_version("SQLAlchemy", sqlalchemy.__version__, "2.0")
        connection = await self._await_result(self._engine.connect())
        try:
            await self._await_result(connection.begin())
            blocking = getattr(connection, "sync_connection", connection)
            with track_settings(get_pooled_driver(blocking.connection)) as self.pinned_settings:
                if self.pinned_settings:
                    set_outer(blocking, self.pinned_settings.outer)
                yield connection
        finally:
            self.pinned_settings = None
            await self._await_result(connection.close())

    async def _await_result(self, result: Any) -> Any:
        return await result if self.asynchronous else result

    def _check_statement(self, *args: Any) -> None:
        if self.pinned is None and not list_entered():
            return
        connection = args[-1].root_connection
        if hasattr(connection.dispatch, "parent"):  # Otherwise the dialect is inspecting its first connection.
            unwrapped = unwrap(connection.connection.driver_connection)
            if not is_claimed(unwrapped):
                self._check_driver_call(unwrapped)

    def _watch_driver(self, _: object, record: Any, proxy: Any) -> None:
        """Statements on raw_connection() and on Connection.connection raise no event of the engine."""
        info = record.info
        if _LOAN_KEY not in info:
            private_names.POOL_PROXY.require_once(proxy)
            try:
                driver = get_pooled_driver(record)
            except (TypeError, ValueError):  # A join would report why the connection cannot be guarded.
                return
            info[_LOAN_KEY] = unjoined_checks[driver.key] = _Loan()
        info[_DRIVER_KEY].renew()
        loan = info[_LOAN_KEY]
        loan.get_proxy, loan.get_source = weakref.ref(proxy), weakref.ref(self)

    def _check_driver_call(self, connection: object) -> None:
        pinned = getattr(self.pinned, "sync_connection", self.pinned)
        is_pinned = pinned is not None and connection is unwrap(pinned.connection.driver_connection)
        self.check_unjoined(self.pinned if is_pinned else connection)


class SessionSource(EngineSource):
    def __init__(self, factory: Any, engine: Any) -> None:
        self.factory = factory
        self._is_scoped = hasattr(factory, "session_factory")
        maker = self._maker = factory.session_factory if self._is_scoped else factory
        self._options: dict[str, Any] = getattr(maker, "kw", {})
        if joins_itself(self._options.get("sync_session_class") or getattr(maker, "class_", None)):
            raise TypeError("gavel.sqlalchemy.Session needs no registered factory: write register(name, engine)")
        self.bind = engine
        engine = engine or self._options.get("bind")
        if not hasattr(engine, "pool"):
            raise ValueError("the session factory has no default engine: write register(name, factory, bind=engine)")
        super().__init__(engine)

    def is_used_by(self, session: Session) -> bool:
        if list_binds(session):
            return super().is_used_by(session)
        # Flask-SQLAlchemy chooses the engine in get_bind. Each sessionmaker has its own subclass.
        return type(session) is getattr(self._maker, "class_", None)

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
                with self._separate_settings():
                    yield connection
            finally:
                self.bind = bind
                self._options.clear()
                self._options.update(options)
                await self._remove_scoped_session()

    @contextlib.contextmanager
    def _separate_settings(self) -> Iterator[None]:
        """Makes local settings end with each session's transaction, which is only a savepoint of the fixture."""
        settings, senders = self.pinned_settings, weakref.WeakKeyDictionary[Any, Sender]()
        target = self._options.get("sync_session_class") or getattr(self._maker, "class_", Session)
        target = getattr(target, "sync_session_class", target)

        def begin(session: Session, transaction: Any) -> None:
            if settings and transaction.parent is None and self.is_used_by(session) and not is_claimed(session):
                senders[transaction] = settings.begin_in_test()

        def end(_: Session, transaction: Any) -> None:
            if sender := senders.pop(transaction, None):
                sender.end()

        with contextlib.ExitStack() as stack:
            for name, listener in ("after_transaction_create", begin), ("after_transaction_end", end):
                event.listen(target, name, listener)
                stack.callback(event.remove, target, name, listener)
            yield

    def has_unjoined_changes(self, scope: Scope) -> bool:
        if super().has_unjoined_changes(scope):
            return True
        options = scope.owner.options
        if options.separate or options.registry.sources.get(self.resource) is not self:
            return False
        try:
            if not (self._is_scoped and self.factory.registry.has()):
                return False
        except RuntimeError:  # Flask's scope function raises it outside a request, where no session exists.
            return False
        return _has_unjoined_changes(getattr(self.factory(), "sync_session", None) or self.factory())

    async def _remove_scoped_session(self) -> None:
        if self._is_scoped:
            await self._await_result(self.factory.remove())


def _connect_watched(driver: str, connect: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    """The pool's event "connect" would also report the connections that the program's `creator` has had."""
    if driver == "psycopg2" and len(args) < 2 and kwargs.get("connection_factory") is None:
        kwargs["connection_factory"] = get_psycopg2_factory()
    connection = connect(*args, **kwargs)
    watch_new_connection(getattr(connection, "driver_connection", connection))
    return connection


def get_pooled_driver(pooled: Any) -> Driver:
    """Is `create_pooled_driver`, once for each connection."""
    info = pooled.info
    driver: Driver = info.get(_DRIVER_KEY) or info.setdefault(_DRIVER_KEY, create_pooled_driver(pooled))
    return driver


class _Loan:
    """The last checkout of a connection. A listener for its end would slow each transaction down."""

    # A strong reference would keep the connection alive.
    get_proxy: Callable[[], Any]
    get_source: Callable[[], EngineSource | None]

    def __call__(self, connection: object) -> None:
        # The counter is 0 before the pool's listeners for "reset" and "checkin", which may send statements.
        proxy, source = self.get_proxy(), self.get_source()
        if source and proxy is not None and proxy._counter > 0:
            source._check_driver_call(connection)


def _has_unjoined_changes(session: Session) -> bool:
    return not is_claimed(session) and has_changes(session)


def _record_edit(scope: Scope, session: Session) -> None:
    if joins_itself(session) and session.in_transaction() and not is_claimed(session):
        raise scope.refuse(BEGUN_OUTSIDE)
    scope.edited_sessions.add(session)


@functools.cache
def _track_edits() -> None:
    """Records the sessions whose objects a transaction changes or deletes. No session event reports that."""

    def track(owner: type, name: str, get_session: Callable[[Any], Session | None]) -> None:
        original = getattr(owner, name)

        @functools.wraps(original)
        def tracked(self: Any, *args: Any, **kwargs: Any) -> Any:
            if (
                (entered := list_entered())
                and (scope := entered[-1]).open
                and (session := get_session(self)) is not None
            ):
                _record_edit(scope, session)
            return original(self, *args, **kwargs)

        setattr(owner, name, tracked)

    track(InstanceState, "_modified_event", lambda state: state.session)
    track(Session, "_delete_impl", lambda session: session)


@event.listens_for(Session, "before_attach")
def _refuse_unjoined_object(session: Session, _: object) -> None:
    """Session.add sends no statement, so the transaction would commit without the object."""
    scope = current_scope()
    if scope is None or is_claimed(session):
        return
    if scope.open:
        _record_edit(scope, session)
    for resource, source in scope.owner.options.registry.sources.items():
        if isinstance(source, EngineSource) and source.is_used_by(session):
            scope.check()
            raise scope.refuse(
                f"the session has not joined: add the object to client.join({resource!r}), or within gavel.detached()"
            )
