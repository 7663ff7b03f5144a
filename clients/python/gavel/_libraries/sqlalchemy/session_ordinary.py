"""The transaction of gavel's session class while it has one database."""

from __future__ import annotations

import asyncio
import functools
import os
import sys
from typing import Any

from sqlalchemy import util

from ..._branch.driver import Status
from ..._core.implicit import ImplicitCommitter, await_admission, roll_back_abandoned
from ..._core.ordinary import OrdinaryTransaction
from ..._core.outcome import report_failure
from ..._core.pool_gate import PoolUser
from ..._errors import Aborted, log
from ..._tasks import run_to_end
from ..branches import create_ordinary_branch
from ..compatibility import is_called_by_program
from .adapters import AdoptingAdapter, check_not_autocommit, wrap_native_error
from .pools import run_from_library
from .session_binds import BindSource, connect_bind
from .sources import EngineSource, get_pooled_driver


class OrdinarySession(OrdinaryTransaction):
    """It has no reference to its session, so the garbage collector can find a dropped session."""

    branch: Any = None
    connection: Any = None
    #: It is set by the adoption.
    committer: ImplicitCommitter | None = None
    _is_adopting = False
    _pool_user: PoolUser | None = None
    _loop: asyncio.AbstractEventLoop | None = None

    def __init__(self, source: EngineSource, timeout: float) -> None:
        OrdinaryTransaction.__init__(self, source.client, source.asynchronous)
        self._source, self._timeout, self._process = source, timeout, os.getpid()
        if source.asynchronous:
            self._loop = asyncio.get_running_loop()

    def begin(self, bind: Any, options: dict[str, Any], candidates: list[str]) -> Any:
        """Takes a connection from the engine. `candidates` are the resources that the session may use."""
        scope, resource = self.scope, self._source.resource
        try:
            if len(candidates) > 1:  # Otherwise the gate would delay no request because of this transaction.
                registry, limit = self.client._registry, self._source.get_pool_limit()
                gate = registry.pool_gates.get(self._process) or registry.get_pool_gate()
                user = self._pool_user = PoolUser(gate)
                user.enter(candidates)
                if not gate.try_admit(user, resource, limit):
                    run_from_library(await_admission(user, scope, resource, limit, self._timeout), scope.asynchronous)
            connection = self.connection = connect_bind(bind, options) if options else bind.connect()
            if self._pool_user:
                gate.connect(user, resource, limit)
            pooled = connection.connection
            check_not_autocommit(pooled)
            driver = get_pooled_driver(pooled)
            self.branch = create_ordinary_branch(scope, resource, driver, self.mutex, self.adopt)
            self.branch.allows_pipelines = True
            if not hasattr(connection, "_gavel_ordinary"):  # It is cheaper if the engine creates the next ones.
                connection.__class__ = bind._connection_cls = _derive_watched_class(connection.__class__)
            connection._gavel_ordinary = self
        except BaseException as error:
            scope.close()
            if self.branch is not None:
                self.branch.release()
            scope.database_errors.record_connect_error(resource, error)
            report_failure(self.client._service, scope, error)
            self._return_connection()
            raise
        if driver.needs_guard_from_begin():
            self.adopt_from_library()
        connection.begin()
        return connection

    async def adopt(self) -> None:
        """Other tasks may use the session, as in asyncio.gather. Their calls run before or after the adoption."""
        scope = self.scope
        if scope.asynchronous:
            await scope.wait_until(lambda: not (scope.open and self._is_busy()))
        with self.mutex:
            if self.committer or not scope.open:
                return
            try:
                self._is_adopting, scope.resume = True, lambda: scope.wait_until(lambda: not self._is_adopting)
                await self._create_committer()
            finally:
                self._is_adopting, scope.resume = False, None

    def _is_busy(self) -> bool:
        return self._is_adopting or self.branch is None or self.branch.running_calls > 0

    async def _create_committer(self) -> None:
        source, connection = self._source, self.connection
        settings = self.client.transaction(timeout=self._timeout, separate=True)
        committer = self.committer = ImplicitCommitter(settings, source.asynchronous, self.scope)
        committer.pool_user = self._pool_user or committer.pool_user
        committer.pool_user.connect(source.resource, source.get_pool_limit())
        connection._gavel_ordinary = None
        lender = BindSource(source, connection.engine, {})
        handle = lender.wrap_connection(connection)
        await committer.adopt(source.resource, handle, AdoptingAdapter(handle, self.scope, self.branch.driver), lender)

    def adopt_from_library(self) -> None:
        run_from_library(self.adopt(), self.scope.asynchronous)

    def native_error(self, aborted: Aborted) -> Exception:
        return wrap_native_error(self.branch.driver, self.connection.dialect, aborted)

    def end(self, *, commits: bool) -> None:
        """Commits or rolls back, unless the transaction has ended. A cancelled task waits for the outcome."""
        connection, scope = self.connection, self.scope
        if not scope.open:
            return
        has_events = commits and (connection._has_events or connection.engine._has_events)
        # A listener for "commit" may send statements, or fail.
        if (has_events and connection.dispatch.commit) or not self.try_close(commits=commits):
            try:
                self.adopt_from_library()
            finally:
                if self.committer and self.committer.active:
                    run_from_library(self.committer.end(commits=commits, error=sys.exc_info()[1]), scope.asynchronous)
        elif not commits:
            self._return_connection()
        elif scope.asynchronous:
            util.await_only(run_to_end(util.greenlet_spawn(self._commit_and_return), lambda: None))
        else:
            self._commit_and_return()

    def abandon(self) -> None:
        async def roll_back() -> None:
            await util.greenlet_spawn(self.end, commits=False) if self._loop else self.end(commits=False)

        if self.scope.open and self._process == os.getpid():
            roll_back_abandoned(self.scope, self._loop, roll_back)

    def _commit_and_return(self) -> None:
        try:
            run_from_library(self.commit(), self.scope.asynchronous)
        finally:
            self._return_connection(is_lost=not self.scope.committed and self.branch.driver.status() is Status.CLOSED)

    def _return_connection(self, *, is_lost: bool = False) -> None:
        """The library rolls back what is still open."""
        connection = self.connection
        self.branch = None  # These references form cycles.
        self.scope.claims.clear()
        if self._pool_user:
            self._pool_user.leave()
        if connection is None:
            return
        try:
            connection._gavel_ordinary, connection._gavel_is_committed = None, self.scope.may_have_committed
            if is_lost:
                connection.invalidate()
            connection.close()
        except Exception as error:
            log.warning(
                "the connection to %s could not be rolled back, and is closed: %r", self._source.resource, error
            )
            if not connection.closed:
                connection.invalidate()


@functools.cache
def _derive_watched_class(base: Any) -> Any:
    """A listener gets the Connection, and can end its transaction or reach the driver. Each needs the guard first."""

    get_pooled = base.connection.fget

    class WatchedConnection(base):  # type: ignore[misc]
        _gavel_ordinary: OrdinarySession | None = None
        #: gavel has sent the COMMIT, so no listener may learn of a rollback at close().
        _gavel_is_committed = False

        @property
        def connection(self) -> Any:
            if self._gavel_ordinary and is_called_by_program(sys._getframe().f_back):
                self._gavel_ordinary.adopt_from_library()
            return get_pooled(self)

        def _commit_impl(self, *args: Any, **kwargs: Any) -> None:
            if self._gavel_ordinary:
                self._gavel_ordinary.adopt_from_library()
            base._commit_impl(self, *args, **kwargs)

        def _rollback_impl(self, *args: Any, **kwargs: Any) -> None:
            if self._gavel_ordinary:
                self._gavel_ordinary.adopt_from_library()
            if not self._gavel_is_committed:
                base._rollback_impl(self, *args, **kwargs)

    return WatchedConnection
