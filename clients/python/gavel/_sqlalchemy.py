"""Connections and sessions of SQLAlchemy, blocking and for asyncio.

The library's begin_twophase() is not used: it rolls back what it has prepared when the connection is closed.
"""

from __future__ import annotations

import contextlib
import weakref
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

from sqlalchemy import event, exc, util
from sqlalchemy.engine import Connection, Engine
from sqlalchemy.orm import Session
from sqlalchemy.orm import session as session_module

from ._adapter import Adapter
from ._asyncpg import AsyncpgDriver
from ._branch import Branch
from ._driver import Driver, Status, require_attributes
from ._find_driver import MYSQL, find_driver, is_instance
from ._guard import STRAY_COMMIT, STRAY_ROLLBACK
from ._scope import EARLIER_CHANGES, Claim, Scope, find_claim
from ._tasks import run_blocking

T = TypeVar("T")

_UNJOINED = "the session has used a database that has not joined: join each by tx.join(name, session, bind=engine)"


class _Adapter(Adapter):
    """What connections and sessions have in common. The target is the blocking object, also for asyncio."""

    def __init__(self, target: Any, asynchronous: bool, scope: Scope) -> None:
        if asynchronous != scope.asynchronous:
            raise TypeError(
                "SQLAlchemy for asyncio needs `async with gavel.transaction(…) as tx` and `await tx.join(…)`"
                if asynchronous
                else "blocking SQLAlchemy would block the event loop: use its asyncio layer, or `with` in a thread"
            )
        self._target = target
        self._scope = scope
        self._claim: _Claim | None = None
        self._links: list[_Link] = []

    def claim(self, scope: Scope, resource: str) -> None:
        self._claim = self._claim or _Claim(scope, self._target, self)

    async def before_prepare(self) -> None:
        for link in self._links:
            await self._run(link.announce_commit)

    async def release(self, committed: bool) -> None:
        if self._claim is not None:
            self._claim.release()
        try:
            for link in self._links:
                await self._run(link.release)
        finally:
            if not committed:
                await self._run(self._roll_back)

    async def after_commit(self) -> None:
        with contextlib.ExitStack() as stack:
            for link in self._links:
                # The database has committed, and the listeners have run. Only the library's state is left to change.
                link.connection._commit_impl = lambda *_, **__: None
                stack.callback(delattr, link.connection, "_commit_impl")
            await self._run(self._commit)

    def _link(self, connection: Any, resource: str) -> Branch:
        self._links.append(_Link(connection, self._scope, resource))
        return self._links[-1].branch

    def _commit(self) -> None:
        self._target.get_transaction().commit()

    def _roll_back(self) -> None:
        transaction = self._target.get_transaction()
        if transaction is not None:
            transaction.rollback()

    async def _run(self, function: Callable[..., T], *args: Any) -> T:
        """Calls the library's blocking API."""
        return await util.greenlet_spawn(function, *args) if self._scope.asynchronous else function(*args)


class ConnectionAdapter(_Adapter):
    def __init__(self, connection: Any, scope: Scope) -> None:
        asynchronous = not isinstance(connection, Connection)
        super().__init__(connection.sync_connection if asynchronous else connection, asynchronous, scope)
        if self._target is None:
            raise ValueError("the connection is not started: write `async with engine.connect() as connection`")
        _check_dialect(self._target)
        _screen(self._target, "commit", "rollback")

    async def attach(self, scope: Scope, resource: str, bind: object) -> Branch:
        return await self._run(self._attach, resource)

    def _attach(self, resource: str) -> Branch:
        if not self._target.in_transaction():
            self._target.begin()
        return self._link(self._target, resource)


class _SessionAdapter(_Adapter):
    def __init__(self, session: Any, asynchronous: bool, scope: Scope) -> None:
        super().__init__(session, asynchronous, scope)
        if session.twophase:
            raise ValueError("a session with twophase=True cannot join: leave that option out, gavel prepares")
        require_attributes("SQLAlchemy", session_module, "PREPARED")
        require_attributes("SQLAlchemy", session, "_is_clean")
        if scope.has_retries and not session._is_clean():
            raise ValueError(EARLIER_CHANGES)
        if _screen(session, "commit", "rollback", "flush", "get_bind"):
            event.listen(session, "after_begin", _check_bind)
        self._joining = False

    async def attach(self, scope: Scope, resource: str, bind: object) -> Branch:
        return await self._run(self._attach, resource, getattr(bind, "sync_engine", bind))

    def _attach(self, resource: str, bind: Any) -> Branch:
        session = self._target
        if not isinstance(bind, (Engine, Connection)):
            try:
                bind = session.get_bind() if bind is None else session.get_bind(mapper=bind)
            except exc.UnboundExecutionError as error:
                raise ValueError(
                    "the session has no default bind: write tx.join(name, session, bind=engine)"
                ) from error
        _check_dialect(bind)
        self._joining = True
        try:
            connection = session.connection(bind_arguments={"bind": bind})
        finally:
            self._joining = False
        require_attributes("SQLAlchemy", session.get_transaction(), "_connections", "_state")
        return self._link(connection, resource)

    def check_bind(self, connection: Any) -> None:
        if not self._joining and all(link.connection is not connection for link in self._links):
            raise self._scope.refuse(_UNJOINED)

    async def before_commit(self) -> None:
        session = self._target
        while session.in_nested_transaction():
            await self._run(session.get_nested_transaction().commit)
        await self._run(session.dispatch.before_commit, session)

    async def flush(self) -> bool:
        if self._target._is_clean():
            return False
        await self._run(self._target.flush)
        return True

    async def before_prepare(self) -> None:
        # A connection from before the join raises no event.
        for connection, *_ in self._target.get_transaction()._connections.values():
            self.check_bind(connection)
        await super().before_prepare()

    async def release(self, committed: bool) -> None:
        if committed:
            # In this state commit() neither flushes nor runs the hooks before commit again.
            self._target.get_transaction()._state = session_module.PREPARED
        await super().release(committed)

    def _commit(self) -> None:
        transaction = self._target.get_transaction()
        try:
            transaction.commit()
        except BaseException:
            # After the error of a hook the library would keep its connections, and refuse all further work.
            if self._target.get_transaction() is transaction:
                transaction.close()
                if self._target.expire_on_commit:
                    self._target.expire_all()
            raise

    def _roll_back(self) -> None:
        self._target.rollback()


def session_adapter(session: Any, scope: Scope) -> Adapter:
    """Returns the adapter of a session. A session with several binds has one for all its joins."""
    if is_instance(session, "sqlalchemy.orm", "scoped_session") or is_instance(
        session, "sqlalchemy.ext.asyncio", "async_scoped_session"
    ):
        session = session()
    asynchronous = not isinstance(session, Session)
    session = session.sync_session if asynchronous else session
    claim = scope.claims.get(id(session))
    return claim.adapter if isinstance(claim, _Claim) else _SessionAdapter(session, asynchronous, scope)


class _Claim(Claim):
    def __init__(self, scope: Scope, target: object, adapter: _Adapter) -> None:
        self.adapter = adapter
        super().__init__(scope, target)


class _Link:
    """Ties a connection of the library to the branch on the driver's connection below it."""

    def __init__(self, connection: Any, scope: Scope, resource: str) -> None:
        require_attributes("SQLAlchemy", connection, "_commit_impl")
        pooled = connection.connection
        if pooled.dbapi_connection.autocommit:
            raise ValueError(
                "a connection with isolation_level AUTOCOMMIT cannot join: use an engine without it, or "
                'engine.execution_options(isolation_level="READ COMMITTED")'
            )
        driver: Driver
        if is_instance(pooled.driver_connection, "asyncpg", "Connection"):
            driver = _AdaptedAsyncpg(pooled.driver_connection, pooled.dbapi_connection)
        else:
            driver = find_driver(pooled.driver_connection)
        self.connection = connection
        self.branch: Branch = _PooledBranch(scope, resource, driver, connection)
        self._announcing = False
        event.listen(connection, "commit", self._on_commit)
        event.listen(connection, "rollback", self._on_rollback)

    def announce_commit(self) -> None:
        """Runs the program's listeners for "commit"."""
        self._announcing = True
        try:
            self.connection.dispatch.commit(self.connection)
        finally:
            self._announcing = False

    def release(self) -> None:
        event.remove(self.connection, "commit", self._on_commit)
        event.remove(self.connection, "rollback", self._on_rollback)
        if self.branch.driver.status() is Status.CLOSED and not self.connection.closed:
            self.connection.invalidate()

    def _on_commit(self, _: object) -> None:
        if not self._announcing:
            self._end_early(STRAY_COMMIT)
            raise self.branch.scope.error()

    def _on_rollback(self, _: object) -> None:
        self._end_early(STRAY_ROLLBACK)

    def _end_early(self, why: str) -> None:
        """Ends the branch at once, because the library may now return the connection to its pool."""
        scope = self.branch.scope
        scope.fail(why, resource=self.branch.resource)
        ending: Coroutine[Any, Any, None] = self.branch.end()
        if scope.asynchronous:
            util.await_only(ending)
        else:
            run_blocking(ending)


class _PooledBranch(Branch):
    def __init__(self, scope: Scope, resource: str, driver: Driver, connection: Any) -> None:
        self._connection = connection
        super().__init__(scope, resource, driver)

    def is_returned(self) -> bool:
        return bool(self._connection.closed)


class _AdaptedAsyncpg(AsyncpgDriver):
    """The dialect keeps its own record of the transaction, so it must be the one that begins and rolls back."""

    def __init__(self, connection: Any, adapted: Any) -> None:
        super().__init__(connection)
        self._adapted = adapted

    async def begin(self) -> list[str]:
        if self.status() is Status.IDLE:
            # Any statement makes the dialect begin. This one takes no snapshot.
            await util.greenlet_spawn(lambda: self._adapted.cursor().execute("SHOW transaction_isolation"))
        return []

    async def reset(self) -> None:
        if self.status() is Status.IDLE:
            await self.execute(["BEGIN"])  # A ROLLBACK alone would put a warning into the server's log.
        await util.greenlet_spawn(self._adapted.rollback)
        self._connection._top_xact = None  # A BEGIN that was cancelled leaves it.
        await super().reset()


def _check_dialect(bind: Any) -> None:
    if bind.dialect.name in ("mysql", "mariadb"):
        raise TypeError(MYSQL)
    if bind.dialect.name != "postgresql":
        raise TypeError(f"a database of the dialect {bind.dialect.name} cannot join: use PostgreSQL")


def _check_bind(session: Any, _: object, connection: Any) -> None:
    claim = find_claim(session)
    if isinstance(claim, _Claim) and isinstance(claim.adapter, _SessionAdapter):
        claim.adapter.check_bind(connection)


def _screen(target: Any, *methods: str) -> bool:
    """Has methods of a connection or session check whose call it is. Reports whether this is the first time.

    The driver's guard would be too late. A session takes any connection of its pool, and an error from below changes
    the state of the library, which the next transaction may be using.
    """
    if isinstance(vars(target).get("rollback"), _Screened) or not hasattr(target, "rollback"):
        return False
    for name in methods:
        setattr(target, name, _Screened(target, name))
    return True


class _Screened:
    """Stands for a method of one connection or session, from its first join on."""

    def __init__(self, target: Any, name: str) -> None:
        # A strong reference would keep a connection from its pool after the program has dropped it.
        self._target = weakref.ref(target)
        self._name = name
        self._replaced = vars(target).get(name)

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        target = self._target()
        claim = find_claim(target)
        if claim is not None and self._name != "rollback":
            claim.scope.check()
            if self._name == "commit":
                raise claim.scope.fail(STRAY_COMMIT)
        if self._replaced is not None:
            return self._replaced(*args, **kwargs)
        return getattr(type(target), self._name)(target, *args, **kwargs)
