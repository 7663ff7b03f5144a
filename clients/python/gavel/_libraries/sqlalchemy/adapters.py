"""Connections and sessions of SQLAlchemy, blocking and for asyncio.

The library's begin_twophase() is not used: it rolls back what it has prepared when the connection is closed.
"""

from __future__ import annotations

import abc
import contextlib
from collections.abc import Callable, Iterator, Sequence
from contextvars import ContextVar
from functools import partial
from typing import Any, NoReturn, TypeVar

import sqlalchemy
from sqlalchemy import event, exc, util
from sqlalchemy.engine import Connection, Engine
from sqlalchemy.orm import Session
from sqlalchemy.orm import session as session_module

from ..._branch.branch import STRAY_COMMIT, STRAY_ROLLBACK, Branch
from ..._branch.driver import Driver, Status
from ..._core.adapter import Adapter
from ..._errors import Aborted
from ..._scope import EARLIER_CHANGES, OUTER_BLOCK, Claim, Scope, detached, find_claim
from ..asyncpg import AsyncpgDriver
from ..branches import begin_test_block, create_branch
from ..compatibility import require_version
from ..find_driver import MYSQL, find_driver, is_instance, is_sqlalchemy, unwrap
from ..mysql import patch_mysql_drivers
from . import private_names
from .listeners import Users
from .patches import discard_at_close, replace_method, screen_methods
from .pools import admit_session, run_from_library
from .statements import watch_dialect
from .views import get_original, watch_senders

T = TypeVar("T")

_UNJOINED = "the session has used a database that has not joined: join each by tx.join(name, session, bind=engine)"

# The adapter that is opening its connection.
_attaching: ContextVar[BaseAdapter | None] = ContextVar("gavel_attaching", default=None)


class BaseAdapter(Adapter):
    """What connections and sessions have in common. The target is the blocking object, also for asyncio."""

    def __init__(self, target: Any, asynchronous: bool, scope: Scope) -> None:
        _check_version()
        if asynchronous != scope.asynchronous:
            raise TypeError(
                "SQLAlchemy for asyncio needs `async with client.transaction(…) as tx` and `await tx.join(…)`"
                if asynchronous
                else "blocking SQLAlchemy would block the event loop: use its asyncio layer, or `with` in a thread"
            )
        self._target = target
        self._scope = scope
        self._claim: _Claim | None = None
        self._links: list[_Link] = []
        self._deferred_events: list[Callable[[], None]] = []
        self._muted_events = contextlib.ExitStack()
        # The transaction belongs to an outer block, so a refused join must leave it open.
        self._is_refused = False
        self._replaced_close = contextlib.ExitStack()
        self._deferred_close: Callable[[], None] | None = None

    def claim(self, scope: Scope, resource: str) -> None:
        self._claim = self._claim or _Claim(scope, self._target, self)

    async def attach(self, scope: Scope, resource: str, bind: object) -> Branch:
        token = _attaching.set(self)
        try:
            with self._muted_events, detached():
                return await self._call_library(self._create_branch, resource, bind)
        finally:
            _attaching.reset(token)

    @abc.abstractmethod
    def _create_branch(self, resource: str, bind: Any) -> Branch: ...

    def defer_listeners(self, target: Any, name: str) -> None:
        """Postpones an event until the branch has begun. A listener's query would take the snapshot too early."""
        if listeners := getattr(target.dispatch, name):

            def defer(*args: Any, **kwargs: Any) -> None:
                self._deferred_events.append(partial(listeners, *args, **kwargs))

            setattr(target.dispatch, name, defer)
            self._muted_events.callback(setattr, target.dispatch, name, listeners)

    async def after_begin(self) -> None:
        while self._deferred_events:
            await self._call_library(self._deferred_events.pop(0))

    def native_error(self, aborted: Aborted) -> Exception | None:
        if isinstance(aborted.__cause__, exc.SQLAlchemyError):
            return aborted.__cause__
        links = [link for link in self._links if link.branch.resource == aborted.resource] or self._links
        if not links:
            return None
        return wrap_native_error(links[0].branch.driver, links[0].connection.dialect, aborted)

    async def before_prepare(self) -> None:
        for link in self._links:
            await self._call_library(link.announce_commit)
        scope = self._scope
        for session in list(scope.edited_sessions):
            if has_changes(session) and any(link.connection in list_binds(session) for link in self._links):
                scope.fail("a session on a joined connection has unsent changes: call its flush() within the block")

    def defer_close(self) -> None:
        self._replaced_close.close()
        self._replaced_close.enter_context(replace_method(self._target, "close", self._close_later))

    def _close_later(self, *args: Any, **kwargs: Any) -> None:
        if self._scope.inner_blocks or (isinstance(self._target, Session) and has_changes(self._target)):
            self._scope.fail(STRAY_ROLLBACK)  # The program means to discard work.
        self._deferred_close = lambda: self._target.close(*args, **kwargs)

    async def release(self, committed: bool) -> None:
        self._replaced_close.close()
        if self._claim is not None:
            self._claim.release()
        try:
            for link in self._links:
                await self._call_library(link.release)
        finally:
            if not committed and self._scope.may_have_committed:  # The rollback listeners must not run.
                with self._skip_calls("_rollback_impl"):
                    await self._call_library(self._forget_transaction)
            elif not committed and not self._is_refused:
                await self._call_library(self._roll_back)
            if self._deferred_close:
                await self._call_library(self._deferred_close)

    async def after_commit(self) -> None:
        with self._skip_calls("_commit_impl"):
            await self._call_library(self._commit_transaction)

    @contextlib.contextmanager
    def _skip_calls(self, method: str) -> Iterator[None]:
        """The branches have ended, and the listeners have run. Only the library's state is left to change."""
        with contextlib.ExitStack() as stack:
            for link in self._links:
                stack.enter_context(replace_method(link.connection, method, lambda *_, **__: None))
            yield

    def _link_connection(self, connection: Any, resource: str, *, is_enclosed: bool) -> Branch:
        check_not_autocommit(connection.connection)
        driver = create_pooled_driver(connection.connection)
        if driver.is_enclosed and not is_enclosed:
            self._refuse_outer_block()
        link = _Link(connection, self._scope, resource, driver)
        link.branch.is_enclosed = is_enclosed
        self._links.append(link)
        if is_enclosed:
            begin_test_block(link.branch)
        return link.branch

    def _refuse_outer_block(self) -> NoReturn:
        """Runs if the program has begun a transaction on the target, or on a connection below it."""
        self._is_refused = not self._links
        raise ValueError(OUTER_BLOCK)

    @abc.abstractmethod
    def _commit_transaction(self) -> None: ...

    @abc.abstractmethod
    def _roll_back(self) -> None: ...

    def _forget_transaction(self) -> None:
        """Ends the library's transaction without an event, because the outcome is unknown."""
        self._target.get_transaction().close()

    async def _call_library(self, function: Callable[..., T], *args: Any) -> T:
        """Calls the library's blocking API."""
        return await util.greenlet_spawn(function, *args) if self._scope.asynchronous else function(*args)


class ConnectionAdapter(BaseAdapter):
    def __init__(self, connection: Any, scope: Scope) -> None:
        asynchronous = not isinstance(connection, Connection)
        super().__init__(connection.sync_connection if asynchronous else connection, asynchronous, scope)
        if self._target is None:
            raise ValueError("the connection is not started: write `async with engine.connect() as connection`")
        check_bind_type(self._target)
        screen_methods(self._target, "commit", "rollback")
        self._is_enclosed = scope.is_test_mode and self._target.in_transaction()
        self._savepoint: Any = None

    def _create_branch(self, resource: str, bind: Any) -> Branch:
        connection = self._target
        if self._is_enclosed:
            self._savepoint = connection.begin_nested()
        elif not connection.in_transaction():
            self.defer_listeners(connection, "begin")
            connection.begin()
            if hasattr(connection, "_gavel_lacks_outer"):  # The session sends the event, on its own view.
                self._deferred_events.clear()
        else:
            self._refuse_outer_block()
        watch_senders(connection)
        branch = self._link_connection(connection, resource, is_enclosed=self._is_enclosed)
        if not (self._is_enclosed or hasattr(connection, "_gavel_lacks_outer")):
            connection._gavel_users.add(connection, connection.engine, has_checked_out=True)
        return branch

    def _get_transaction(self) -> Any:
        return self._savepoint if self._is_enclosed else self._target.get_transaction()

    def _commit_transaction(self) -> None:
        self._get_transaction().commit()

    def _roll_back(self) -> None:
        if transaction := self._get_transaction():
            transaction.rollback()


class AdoptingAdapter(ConnectionAdapter):
    """The connection of a session's ordinary transaction. The library may have invalidated it."""

    def __init__(self, connection: Any, scope: Scope, driver: Driver) -> None:
        super().__init__(connection, scope)
        self._driver = driver

    def _create_branch(self, resource: str, bind: Any) -> Branch:
        self._links.append(_Link(self._target, self._scope, resource, self._driver))
        return self._links[0].branch


class SessionAdapter(BaseAdapter):
    def __init__(self, session: Any, asynchronous: bool, scope: Scope) -> None:
        super().__init__(session, asynchronous, scope)
        if joins_itself(session):
            raise TypeError("gavel.sqlalchemy.Session joins automatically: register its engines, and remove this join")
        if session.twophase:
            raise ValueError("a session with twophase=True cannot join: leave that option out, gavel prepares")
        if scope.has_retries and has_changes(session):
            raise ValueError(EARLIER_CHANGES)
        if screen_methods(session, "commit", "rollback", "flush", "get_bind"):
            event.listen(session, "after_begin", _check_bind)
        self._joining = False
        self._transaction: Any = None
        # In a called service: the handler's block has ended, and has left no unsent changes.
        self._is_flushed = False

    @classmethod
    def find(cls, session: Any, scope: Scope) -> Adapter:
        """Returns the adapter of a session. A session with several binds has one for all its joins."""
        if is_sqlalchemy(session, "scoped_session", "async_scoped_session"):
            session = session()
        asynchronous = not isinstance(session, Session)
        session = session.sync_session if asynchronous else session
        claim = scope.claims.get(id(session))
        return claim.adapter if isinstance(claim, _Claim) else cls(session, asynchronous, scope)

    def _create_branch(self, resource: str, bind: Any) -> Branch:
        session = self._target
        bind = getattr(bind, "sync_connection", None) or getattr(bind, "sync_engine", bind)
        if not isinstance(bind, (Engine, Connection)):
            try:
                bind = session.get_bind() if bind is None else session.get_bind(mapper=bind)
            except exc.UnboundExecutionError as error:
                raise ValueError(
                    "the session has no default bind: write tx.join(name, session, bind=engine)"
                ) from error
        check_bind_type(bind)
        is_borrowed = isinstance(bind, Connection) and bind.in_transaction() and not _owns_transaction(session, bind)
        is_enclosed = is_borrowed and self._scope.is_test_mode
        if (not self._links and _has_block(session)) or (is_borrowed and not is_enclosed):
            self._refuse_outer_block()
        if is_enclosed:
            require_version("SQLAlchemy", sqlalchemy.__version__, "2.0")
            session.join_transaction_mode = "create_savepoint"
        self.defer_listeners(session, "after_begin")
        self._joining = True
        try:
            with admit_session(self._scope, resource, session, bind):
                connection = _connect_outside_savepoints(session, bind)
        finally:
            self._joining = False
        private_names.SESSION_TRANSACTION.require(session.get_transaction())
        # The session may have joined the test's transaction before the driver has begun it.
        if is_enclosed and connection.dialect.name == "postgresql":
            connection.exec_driver_sql("SHOW transaction_isolation")
        self._transaction = self._transaction or session.get_transaction()
        return self._link_connection(connection, resource, is_enclosed=is_enclosed)

    def has_outcome_hooks(self) -> bool:
        return bool(self._target.dispatch.after_commit or self._target.dispatch.after_rollback)

    async def after_remote_outcome(self, committed: bool) -> None:
        events = self._target.dispatch
        await self._call_library(events.after_commit if committed else events.after_rollback, self._target)

    def check_bind(self, connection: Any) -> None:
        if not self._joining and all(link.connection is not connection for link in self._links):
            raise self._scope.refuse(_UNJOINED)

    async def before_submit(self, branch: Branch) -> None:
        """A session sends its SAVEPOINT only when it next uses the connection."""
        session = self._target
        for link in self._links:
            if link.branch is branch and session.in_nested_transaction():
                await self._call_library(partial(session.connection, bind_arguments={"bind": link.connection}))

    def defer_close(self) -> None:
        super().defer_close()
        self._is_flushed = not has_changes(self._target)

    def has_late_changes(self) -> bool:
        return self._is_flushed and has_changes(self._target)

    async def before_commit(self) -> None:
        session = self._target
        while session.in_nested_transaction():
            await self._call_library(session.get_nested_transaction().commit)
        await self._call_library(session.dispatch.before_commit, session)

    async def flush(self) -> bool:
        if not has_changes(self._target):
            return False
        await self._call_library(self._target.flush)
        return True

    async def before_prepare(self) -> None:
        # Within a test's transaction, the session's rollback only returns to a savepoint, which the guard allows.
        if self._transaction is not None and not self._transaction.is_active:
            raise self._scope.fail(STRAY_ROLLBACK)
        # A connection from before the join raises no event. A session whose join is still running has no transaction.
        for connection, *_ in getattr(self._target.get_transaction(), "_connections", {}).values():
            self.check_bind(connection)
        await super().before_prepare()

    async def release(self, committed: bool) -> None:
        if committed:
            # In this state commit() neither flushes nor runs the hooks before commit again.
            self._target.get_transaction()._state = session_module.PREPARED
        await super().release(committed)

    def _commit_transaction(self) -> None:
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

    def _forget_transaction(self) -> None:
        super()._forget_transaction()
        if self._target.expire_on_commit or not self._scope.is_part:
            self._target.expire_all()


def _connect_outside_savepoints(session: Any, bind: Any) -> Any:
    """A rollback to a savepoint from before the branch would end the branch. The session sets it at its next use."""
    if not session.in_nested_transaction():
        return session.connection(bind_arguments={"bind": bind})
    private_names.SESSION_TRANSACTION.require(session.get_transaction())
    return session.get_transaction()._connection_for_bind(bind, None)


def _owns_transaction(session: Any, connection: Any) -> bool:
    """Reports whether the session's own commit would commit the open transaction of a connection."""
    known = getattr(session.get_transaction(), "_connections", {})
    if connection in known:
        _, transaction, should_commit, _ = known[connection]
        return bool(should_commit) and transaction is connection.get_transaction()
    return getattr(session, "join_transaction_mode", "") == "control_fully" and not connection.in_nested_transaction()


def find_branch(connection: Connection) -> Branch | None:
    """Returns the branch of a connection that has joined without a session."""
    claim = find_claim(connection)
    return claim.adapter._links[0].branch if isinstance(claim, _Claim) and claim.adapter._links else None


def has_changes(session: Session) -> bool:
    """Reports whether a session has changes that it has not sent."""
    return bool(session.identity_map.check_modified() or session.new or session.deleted)


def joins_itself(session: object) -> bool:
    """Reports whether a session or class is gavel.sqlalchemy.Session."""
    return hasattr(session, "_gavel_joins_itself")


def list_binds(session: Any) -> list[Any]:
    if not hasattr(session, "binds"):
        private_names.SESSION_BEFORE_2_1.require(session)
    binds = getattr(session, "binds", None) or getattr(session, "_Session__binds", {})
    return [get_original(bind) for bind in (session.bind, *binds.values()) if bind is not None]


def _has_block(session: Any) -> bool:
    """Reports whether the program has called begin() or begin_nested() of a session."""
    origin = getattr(session.get_transaction(), "origin", None)  # since 2.0
    return bool(
        session.in_nested_transaction() or session._trans_context_manager or (origin and origin.name == "BEGIN")
    )


def defer_begin_listeners(connection: Any, *_: object) -> None:
    """Listens for "engine_connect", because a session begins its new connection before it returns the connection."""
    if adapter := _attaching.get():
        adapter.defer_listeners(connection, "begin")


class _Claim(Claim):
    def __init__(self, scope: Scope, target: object, adapter: BaseAdapter) -> None:
        self.adapter = adapter
        super().__init__(scope, target)


class _Link:
    """Ties a connection of the library to the branch on the driver's connection below it."""

    def __init__(self, connection: Any, scope: Scope, resource: str, driver: Driver) -> None:
        self.connection = connection
        self.branch = create_branch(scope, resource, driver)
        self.branch.check_returned = lambda: connection.closed
        self._announcing = False
        connection._gavel_branch, connection._gavel_users = self.branch, Users()
        watch_dialect(connection.dialect)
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
        self.connection._gavel_branch = self.connection._gavel_users = None
        event.remove(self.connection, "commit", self._on_commit)
        event.remove(self.connection, "rollback", self._on_rollback)
        if self.connection.closed or self.connection.invalidated:
            return
        if self.branch.driver.status() is Status.CLOSED:
            self.connection.invalidate()
        elif self.branch.scope.has_refused_work or self.branch.has_stray_settings:
            discard_at_close(self.connection)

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
        run_from_library(self.branch.end(), scope.asynchronous)
        if self.branch.needs_name and self.branch.driver.status() is Status.CLOSED:
            self.connection.invalidate()  # The error of the library's ROLLBACK would hide the cause.
        elif scope.has_refused_work and not self.connection.invalidated:
            discard_at_close(self.connection)


class _AdaptedAsyncpg(AsyncpgDriver):
    """The dialect keeps its own record of the transaction, so it must be the one that begins and rolls back."""

    def __init__(self, connection: Any, adapted: Any) -> None:
        super().__init__(connection)
        private_names.ADAPTED_ASYNCPG.require(adapted)
        self._adapted = adapted

    def is_autocommit(self) -> bool:
        return bool(self._adapted.autocommit)

    async def begin(self) -> list[str]:
        if self.is_autocommit():  # The dialect would not begin, and the program's statement may hold its mutex.
            return await super().begin()
        if self.status() is Status.IDLE:
            # Any statement makes the dialect begin. This one takes no snapshot.
            await util.greenlet_spawn(lambda: self._adapted.cursor().execute("SHOW transaction_isolation"))
        return []

    async def _send_commit(self, statements: Sequence[str]) -> None:
        if statements:
            await super()._send_commit(statements)
            return
        try:
            await util.greenlet_spawn(self._adapted.commit)
        except Exception as error:  # Only the driver's own error shows whether the server has rejected the commit.
            raise error.__cause__ or error from None

    def native_error(self, aborted: Aborted) -> Exception:
        error = super().native_error(aborted)
        try:
            self._adapted._handle_exception(error)
        except Exception as translated:
            return translated
        return error

    async def reset(self) -> None:
        if self.status() is Status.IDLE:
            await self.execute(["BEGIN"])  # A ROLLBACK alone would put a warning into the server's log.
        await util.greenlet_spawn(self._adapted.rollback)
        self._connection._top_xact = None  # A BEGIN that was cancelled leaves it.
        await super().reset()


def create_pooled_driver(pooled: Any) -> Driver:
    """Takes a pool's proxy or record of a connection."""
    if is_instance(unwrapped := unwrap(pooled.driver_connection), "asyncpg", "Connection"):
        if unwrapped.is_closed():  # The driver refuses it before the library can notice, so the pool would keep it.
            pooled.invalidate(soft=True)
        return _AdaptedAsyncpg(unwrapped, pooled.dbapi_connection)
    return find_driver(unwrapped)


def is_autocommit(pooled: Any) -> bool:
    """The drivers for MySQL have methods in place of the attribute."""
    connection = pooled.dbapi_connection
    setting = getattr(connection, "autocommit", False)
    return bool(getattr(connection, "get_autocommit", bool)()) if callable(setting) else setting is True


def check_not_autocommit(pooled: Any) -> None:
    if pooled.dbapi_connection.autocommit and is_autocommit(pooled):
        raise ValueError(
            "a connection with isolation_level AUTOCOMMIT cannot join: use an engine without it, or engine."
            'execution_options(isolation_level="READ COMMITTED"); if a procedure left autocommit on, dispose the engine'
        )


def wrap_native_error(driver: Driver, dialect: Any, aborted: Aborted) -> Exception:
    return exc.DBAPIError.instance(None, None, driver.native_error(aborted), dialect.dbapi.Error, dialect=dialect)


def _check_version() -> None:
    require_version("SQLAlchemy", sqlalchemy.__version__, "1.4.24")
    private_names.check_classes()


def check_bind_type(bind: Any) -> None:
    _check_version()
    if bind.dialect.name in ("mysql", "mariadb"):
        if bind.dialect.driver not in ("pymysql", "mysqldb"):
            raise TypeError(f"the driver {bind.dialect.driver} cannot join. {MYSQL}")
        patch_mysql_drivers()
    elif bind.dialect.name != "postgresql":
        raise TypeError(f"a database of the dialect {bind.dialect.name} cannot join: use PostgreSQL or MySQL")


def _check_bind(session: Any, _: object, connection: Any) -> None:
    claim = find_claim(session)
    if isinstance(claim, _Claim) and isinstance(claim.adapter, SessionAdapter):
        claim.adapter.check_bind(connection)
