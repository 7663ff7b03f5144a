"""A session whose commit() is atomic across its binds.

SQLAlchemy keeps a connection and its transaction for each bind, and commits those transactions one by one. Here each
connection has joined a transaction of gavel, and one `_SharedTransaction` stands for all of them. Flushes, savepoints
and events stay the library's. No public event can supply the connection, so SessionTransaction gets a subclass.
"""

from __future__ import annotations

import functools
import sys
from collections.abc import Mapping
from types import MappingProxyType
from typing import Any, NamedTuple, cast

import sqlalchemy
from sqlalchemy import event, orm
from sqlalchemy.engine import Connection

from ..._branch.helpers import Helper
from ..._core.commit import Committer
from ..._core.implicit import ImplicitCommitter
from ..._core.lock import held_locks
from ..._core.ordinary import can_be_ordinary, was_delegate
from ..._core.source import Registry
from ..._errors import Aborted, Refused
from ..._scope import Scope, current_scope, list_entered
from ..branches import LocalSettings, Sender, find_settings
from ..compatibility import require_version
from . import adapters, private_names
from .pools import run_from_library
from .session_binds import BindSource, begin_implicit, find_engine_source, join_bind, list_candidates, refuse_other_bind
from .session_block import ROLLED_BACK, SHARED_SAVEPOINT, BlockSession
from .session_ordinary import OrdinarySession
from .session_writes import StatementWatch
from .sources import BEGUN_OUTSIDE, EngineSource
from .views import create_view, get_original, merge_info, separate_info


class Session(orm.Session):
    """A session whose commit() commits all its databases or none. Pass its engines to `Client.register`.

    For asyncio, pass this class as `sync_session_class`. To combine it with another session class, inherit from both,
    with this class first. It needs SQLAlchemy 2.0.

    When commit() returns, the changes are durable. Aborted, which also has the library's error class, means that no
    change remains. commit() can also raise InDoubt or Heuristic. The error of a listener is raised unchanged.

    A transaction that the session begins within a block of gavel belongs to that block. commit() then only flushes,
    rollback() makes the block fail, and after_commit listeners wait for the block's commit.

    Args:
        timeout: How long a transaction may take once it needs the coordinator, in seconds. The other arguments are
            SQLAlchemy's.
    """

    _gavel_joins_itself = True
    _gavel_has_used_block = False
    #: The running statement, within a block.
    _gavel_watch: StatementWatch | None = None

    def __init__(self, *args: Any, timeout: float = 30.0, **kwargs: Any) -> None:
        _check_library()
        if not timeout > 0:
            raise ValueError(f"timeout must be above 0 (got {timeout})")
        if kwargs.get("twophase"):
            raise ValueError("gavel prepares the databases itself: leave twophase=True out")
        self._gavel_timeout = timeout
        super().__init__(*args, **kwargs)

    def rollback(self) -> None:
        """Rolls back all databases. Within a block of gavel, the whole block fails."""
        if (scope := current_scope()) and scope.open and not self.in_transaction():
            scope.fail(ROLLED_BACK, reason="ROLLED_BACK_BY_CLIENT")
        super().rollback()

    def connection(self, *args: Any, **kwargs: Any) -> Connection:
        """Returns the connection of a bind. Its own commit() and rollback() make the transaction fail."""
        connection = super().connection(*args, **kwargs)
        if block := _get_block(self):
            block.record_write()
        ordinary = cast(_Transaction, self.get_transaction()).shared.ordinary
        if ordinary and ordinary.scope.asynchronous:  # The program may reach the driver where no statement can run.
            ordinary.adopt_from_library()
        return connection

    def _execute_internal(self, statement: Any, *args: Any, **kwargs: Any) -> Any:
        """In version 2.0, any listener for do_orm_execute would break yield_per with selectinload."""
        if not (list_entered() or (self._gavel_has_used_block and _get_block(self))):
            return super()._execute_internal(statement, *args, **kwargs)
        outer = self._gavel_watch
        watch = self._gavel_watch = StatementWatch(statement)
        try:
            with watch.enclose():
                result = super()._execute_internal(statement, *args, **kwargs)
            watch.follow_stream(result)
            return result
        finally:
            self._gavel_watch = outer


class _View(NamedTuple):
    connection: Connection
    sender: Sender | None
    #: The execution options that the session has asked for.
    options: Mapping[str, Any]


class _SharedTransaction:
    """Takes the place of the library's transaction at each connection that has joined."""

    #: The library calls close() of an active transaction. `_Transaction.close` does that work.
    is_active = False
    #: Outside a block, the first join sets one of these two.
    ordinary: OrdinarySession | None = None
    implicit: ImplicitCommitter | None = None
    block: BlockSession | None = None
    #: The connections that the library would commit separately.
    unjoined: frozenset[Connection] = frozenset()
    #: The transaction's view of each connection that it shares with other transactions.
    views: Mapping[Connection, _View] = MappingProxyType({})
    #: It is set within a block, by the first statement.
    helper: Helper | None = None
    #: The session-wide settings of the transaction outlive it.
    is_committed = False

    def __del__(self) -> None:
        # The pool takes back the connections of a dropped session, but a branch keeps its connection alive.
        if (own := self.ordinary or self.implicit) and own.scope.open and not sys.is_finalizing():
            own.abandon()

    @property
    def own(self) -> ImplicitCommitter | None:
        return self.ordinary.committer if self.ordinary else self.implicit

    @property
    def committer(self) -> Committer | None:
        return self.block.scope.owner if self.block else self.own

    @property
    def scope(self) -> Scope | None:
        transaction = self.block or self.ordinary or self.implicit
        return transaction.scope if transaction else None

    def get_registry(self) -> Registry | None:
        if self.ordinary:
            return cast(Registry, self.ordinary.client._registry)
        return self.committer.options.registry if self.committer else None

    def check(self) -> None:
        """Raises if the caller's work would not be atomic."""
        if not (list_entered() or self.block or self.unjoined or held_locks.get()):
            return
        scope = current_scope()
        if scope and not (self.block and self.block.scope is scope):
            scope.check()
            raise scope.refuse(BEGUN_OUTSIDE)
        if self.block:
            self.block.scope.check()
        if self.ordinary:
            self.ordinary.adopt_from_library()
        if self.own and self.own.lacks_held_lock():
            raise self.own.scope.refuse("the session's transaction began before the named lock: call commit() first")
        if len(self.unjoined) + bool(self.committer) > 1:
            urls = ", ".join(sorted(repr(connection.engine.url.set(query={})) for connection in self.unjoined))
            why = (
                f"the session cannot commit {urls} atomically with its other work: pass each engine to register of "
                'one client, or give an engine that only reads isolation_level="AUTOCOMMIT"'
            )
            raise self.committer.scope.refuse(why) if self.committer else Refused(why, reason="NOT_JOINED")

    def join(self, session: Any, source: EngineSource, lender: BindSource) -> Connection:
        if self.ordinary:
            self.ordinary.adopt_from_library()
        if committer := self.committer:
            return join_bind(committer, lender)
        self.implicit = begin_implicit(source, list_candidates(source, session), session._gavel_timeout)
        try:
            return join_bind(self.implicit, lender)
        except BaseException:  # No work is lost, so the session may try to connect again.
            self.end(commits=False)
            self.implicit = None
            raise

    def get_view(self, connection: Connection, settings: LocalSettings | None, options: dict[str, Any]) -> Connection:
        """Returns the connection on which the transaction has its own settings and execution options."""
        if connection not in self.views:
            sender = settings.begin_inner() if settings else None
            view = _View(create_view(connection, sender, self.helper, options), sender, options)
            self.views = {**self.views, connection: view}
        return self.views[connection].connection

    def share(self, connection: Any, lender: BindSource, bind: Any, options: dict[str, Any]) -> Connection:
        """Returns the transaction's view of a block's connection. The first call runs the listeners for its begin."""
        assert self.block
        if known := self.views.get(connection):
            if known.options != options:
                raise refuse_other_bind(self.block.scope, lender.resource)
            return known.connection
        self.helper = self.helper or Helper(self.block.scope, is_session=True)
        view: Any = self.get_view(connection, find_settings(adapters.find_branch(connection)), options)
        self.block.views.append(view)
        if isinstance(bind, Connection):
            return cast(Connection, view)
        try:
            view._execution_options = sqlalchemy.util.immutabledict(lender.lent_options)
            connection._gavel_users.add(view, bind, has_checked_out=lender.has_lent)
            if view._gavel_sender:  # At MySQL, the sessions share their settings.
                separate_info(view)
            bind.dispatch.begin(view)
        except BaseException:  # The session may try to connect again.
            self.views = {key: other for key, other in self.views.items() if other.connection is not view}
            if view._gavel_sender:
                view._gavel_sender.end(committed=False)
            raise
        return cast(Connection, view)

    def count_other_locks(self) -> dict[Helper, int]:
        """Returns the `lock_count` of each other open session of the block that has one."""
        helpers: list[Any] = list(self.block.scope.helpers) if self.block else []
        others = (helper for helper in helpers if helper.is_session and helper is not self.helper)
        return {helper: helper.lock_count for helper in others if helper.lock_count}

    def clean_up(self) -> None:
        """Ends what the transaction's end would end at each database. An error makes the block fail."""
        scope = self.scope
        for _, sender, _ in self.views.values():
            if sender and scope and scope.open and not scope.has_failed():
                try:
                    run_from_library(sender.settings.clean_up(sender), scope.asynchronous)
                except Exception as error:
                    failure = scope.fail(f"a session could not end its transaction: {error}", cause=error)
                    if isinstance(failure, Aborted):
                        raise scope.owner.add_native_class(failure) from error
                    raise failure from error

    def release_views(self) -> None:
        try:
            for view, sender, _ in self.views.values():
                merge_info(view)
                if sender:
                    sender.end(committed=self.is_committed)
        finally:
            if self.helper:
                self.helper.end()

    def commit(self) -> None:
        own = self.own or self.ordinary
        if own and not (own.scope.open or own.scope.committed):  # The program repeats a failed commit().
            raise sqlalchemy.exc.PendingRollbackError("the commit has failed: call rollback() before further work")
        self.end(commits=True)

    def rollback(self) -> None:
        self.end(commits=False)

    def end(self, *, commits: bool) -> None:
        if self.ordinary:
            self.ordinary.end(commits=commits)
        elif (own := self.implicit) and own.active:
            run_from_library(own.end(commits=commits, error=sys.exc_info()[1]), own.scope.asynchronous)


class _Transaction(orm.SessionTransaction):
    """The session's outermost transaction, a savepoint or a flush."""

    shared: _SharedTransaction
    #: Within a block: the state of `BlockSession` at the begin of a savepoint.
    had_written, other_writes = False, 0
    other_locks: Mapping[Helper, int] = MappingProxyType({})

    def _connection_for_bind(self, bind: Any, execution_options: Any) -> Connection:
        if not self.is_active:  # The library raises its own error.
            return super()._connection_for_bind(bind, execution_options)
        self.shared.check()
        if bind in self._connections and not execution_options:
            connection = self._connections[bind][0]
        elif (parent := self.parent) and not self.nested:  # A flush uses the connections of its parent.
            return parent._connection_for_bind(bind, execution_options)
        elif parent or bind in self._connections:
            connection = super()._connection_for_bind(bind, execution_options)
            if self.shared.views:  # The library knows only the view, and would set another savepoint for this bind.
                self._connections[bind] = self._connections[connection]
        elif first := self._begin_ordinary(bind, execution_options):
            return first
        else:
            connection = self._connect(bind, execution_options)
            self.shared.check()
        if self.shared.block and (watch := cast(Session, self.session)._gavel_watch):
            watch.add_connection(get_original(connection), self.shared.block)
        return connection

    def _begin_ordinary(self, bind: Any, given: Any) -> Connection | None:
        """Returns the transaction's first connection, unless that needs gavel from its start, or never joins."""
        session: Any = self.session
        shared, source = self.shared, getattr(bind.dialect, "_gavel_source", None)
        if shared.ordinary or shared.implicit or shared.block or shared.unjoined:
            return None
        if source is None or isinstance(bind, Connection) or not can_be_ordinary(source.client):
            return None
        if bind.dialect.name != "postgresql" and not was_delegate(source.client, source.resource):
            return None
        options = _merge_options(bind, session, given)
        if options.get("isolation_level") == "AUTOCOMMIT":
            return None
        shared.ordinary = OrdinarySession(source, session._gavel_timeout)
        try:
            connection: Connection = shared.ordinary.begin(bind, options, list_candidates(source, session))
        except BaseException:  # The session may try to connect again.
            shared.end(commits=False)
            shared.ordinary = None
            raise
        entry: Any = (connection, shared, True, False)
        self._connections[bind] = self._connections[connection] = entry
        session.dispatch.after_begin(session, self, connection)
        return connection

    def _connect(self, bind: Any, given: Any) -> Connection:
        session, shared, key, bind = self.session, self.shared, bind, get_original(bind)
        is_view = key is not bind  # The session is bound to the transaction of another session.
        fixture = None
        source = find_engine_source(bind, shared.get_registry())
        options = _merge_options(key, session, given)
        is_pinned = bool(source and source.pinned) and not isinstance(bind, Connection)
        if source and is_pinned:  # A rollback fixture has one connection.
            bind = getattr(source.pinned, "sync_connection", source.pinned)
            options.pop("isolation_level", None)
            session.join_transaction_mode, given = "create_savepoint", None
            fixture = source.pinned_settings
        is_borrowed = isinstance(bind, Connection) and bind.in_transaction() and not shared.block
        if not source or is_borrowed or options.get("isolation_level") == "AUTOCOMMIT":
            connection = super()._connection_for_bind(
                shared.get_view(bind, fixture, options) if is_pinned else key, given
            )
            is_autocommit = adapters.is_autocommit(connection.connection)
            if not is_autocommit and (not is_borrowed or session.join_transaction_mode == "control_fully"):
                shared.unjoined |= {connection}
            return connection
        lender = BindSource(source, bind, options, is_shared=shared.block is not None)
        connection = shared.join(session, source, lender)
        if is_view:
            if options != key.get_execution_options():
                raise refuse_other_bind(cast(Scope, shared.scope), source.resource)
            connection = key
        elif shared.block:
            connection = shared.share(connection, lender, bind, options)
        is_new = connection not in self._connections
        entry: Any = (connection, shared, True, False)  # The library commits `shared`, and closes no connection.
        self._connections.update(dict.fromkeys((key, connection, connection.engine), entry))
        if is_new:
            session.dispatch.after_begin(session, self, connection)
        return connection

    def commit(self, *args: Any, **kwargs: Any) -> None:
        shared = self.shared
        if self.is_active and not self.parent:
            shared.check()
            if shared.block:
                self._prepare_impl()
                shared.clean_up()
                shared.is_committed = True
                shared.block.record_commit(list(self._new), list(self._dirty), list(self._deleted))
                self._remove_snapshot()
                self.close()
                return
            shared.is_committed = True  # In a rollback fixture, a failed commit returns to its savepoint.
        try:
            super().commit(*args, **kwargs)
        except BaseException:
            # A later rollback() must not tell listeners that the changes are gone.
            if (
                not shared.block
                and shared.scope
                and shared.scope.may_have_committed
                and self.session.get_transaction() is self
            ):
                self.close()
                self.session.expire_all()
            raise

    def rollback(self, *args: Any, **kwargs: Any) -> None:
        block = self.shared.block
        savepoint = self if self.nested else self.parent and self.session.get_nested_transaction()
        if block and self.is_active and isinstance(savepoint, _Transaction):
            savepoint._record_undo()
        elif block and self.is_active:
            block.scope.fail(ROLLED_BACK, cause=sys.exc_info()[1], reason="ROLLED_BACK_BY_CLIENT")
            block.awaits_outcome = False
        self._forget_savepoints_if_failed()
        super().rollback(*args, **kwargs)

    def close(self, invalidate: bool = False) -> None:
        if self.nested:
            if self.is_active:
                self._record_undo()
            self._forget_savepoints_if_failed()
        try:
            if self.session.get_transaction() is self:
                self._end_shared(invalidate)
        finally:
            try:
                super().close(invalidate)
            finally:
                if (self.shared.views or self.shared.helper) and not self.parent:
                    self.shared.release_views()

    def _record_undo(self) -> None:
        """Must come before the rollback to this savepoint."""
        if block := self.shared.block:
            block.finish_checks()
            block.has_written = self.had_written
            has_new_locks = not self.shared.count_other_locks().items() <= self.other_locks.items()
            if self._connections and (block.count_other_writes() != self.other_writes or has_new_locks):
                block.scope.fail(SHARED_SAVEPOINT, reason="ROLLED_BACK_BY_CLIENT")

    def _end_shared(self, invalidate: bool) -> None:
        shared: Any = self.shared
        if shared.ordinary and len(self._connections) == 2 and not invalidate:
            self._connections.clear()  # The keys are one bind and its connection.
            shared.ordinary.end(commits=False)
            return
        for key, entry in list(self._connections.items()):
            if entry[1] is shared:
                del self._connections[key]
                if invalidate and not entry[0].closed:
                    entry[0].invalidate()
        if shared.block:
            shared.block.record_end()
            shared.clean_up()
        shared.end(commits=False)

    def _forget_savepoints_if_failed(self) -> None:
        """A failed transaction refuses ROLLBACK TO, and that error would keep the session from its full rollback."""
        savepoint = self.session.get_nested_transaction()
        if savepoint and (scope := self.shared.scope) and scope.has_failed():
            savepoint._connections.clear()


@functools.cache
def _check_library() -> None:
    require_version("SQLAlchemy", sqlalchemy.__version__, "2.0")
    private_names.SESSION_SINCE_2_0.require(orm.Session)


def _merge_options(bind: Any, session: orm.Session, given: Any) -> dict[str, Any]:
    return {**bind.get_execution_options(), **getattr(session, "execution_options", {}), **(given or {})}


def _get_block(session: orm.Session) -> BlockSession | None:
    transaction = session.get_transaction()
    return transaction.shared.block if isinstance(transaction, _Transaction) else None


@event.listens_for(Session, "after_transaction_create", insert=True)
def _adopt_transaction(session: Session, transaction: Any) -> None:
    private_names.SESSION_TRANSACTION.require_once(transaction)
    transaction.__class__ = _Transaction
    if (parent := transaction.parent) is None:
        transaction.shared = _SharedTransaction()
        if entered := list_entered():
            transaction.shared.block, session._gavel_has_used_block = BlockSession.begin(session, entered[-1]), True
        return
    transaction.shared = parent.shared
    if block := transaction.shared.block:
        if transaction.nested:
            block.finish_checks()
            transaction.had_written, transaction.other_writes = block.has_written, block.count_other_writes()
            transaction.other_locks = transaction.shared.count_other_locks()
        else:  # It is a flush or a bulk operation.
            block.record_write()
