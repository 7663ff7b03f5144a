"""Turns the binds of gavel's session class into connections that have joined a transaction."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from sqlalchemy import event, util
from sqlalchemy.engine import Connection, Engine, ExceptionContext

from ..._core.commit import Committer
from ..._core.implicit import ImplicitCommitter, ImplicitSnapshotCommitter
from ..._core.pool_gate import PoolLimit
from ..._core.source import Source, session_sources
from ..._errors import Aborted
from ..._scope import Scope, detached, find_claim
from .adapters import list_binds
from .pools import get_pool_limit, run_from_library
from .sources import EngineSource


def find_engine_source(bind: Any, committer: Committer | None) -> EngineSource | None:
    """Returns the registration of a bind's engine with the transaction's client, or else with the latest client."""
    sources = committer.options.registry.sources.values() if committer else [r() for r in session_sources.valuerefs()]
    return next((s for s in reversed(list(sources)) if type(s) is EngineSource and s.has_pool_of(bind)), None)


def begin_implicit(source: EngineSource, session: Any, timeout: float) -> ImplicitCommitter:
    settings = source.client.transaction(timeout=timeout, separate=True)
    # A session without binds chooses its engines in get_bind, as in Flask-SQLAlchemy.
    candidates = [
        name
        for name, other in list(settings._options.registry.sources.items())
        if type(other) is EngineSource and (other.is_used_by(session) or not list_binds(session))
    ]
    create = ImplicitSnapshotCommitter if settings._options.has_snapshots else ImplicitCommitter
    committer = create(settings._name_candidates([source.resource, *candidates]), source.asynchronous)
    run_from_library(committer.start(candidates), source.asynchronous)
    return committer


def join_bind(committer: Committer, source: EngineSource, bind: Any, options: Mapping[str, Any]) -> Connection:
    """Returns the transaction's only connection to the resource. `options` are its execution options."""
    lender = _BindSource(source, bind, options)
    try:
        handle = run_from_library(committer.join_registered(source.resource, lender), source.asynchronous)
    except Aborted as error:
        raise committer.add_native_class(error) from error.__cause__
    connection = getattr(handle, "sync_connection", handle)
    # An option such as schema_translate_map decides which rows a statement changes.
    if not isinstance(connection, Connection) or (not lender.has_lent and _differs(connection, bind, options)):
        raise committer.scope.refuse(
            f"{source.resource} has already joined through another session class, connection or execution options: "
            "use one engine for each database, and give differing options to the statements"
        )
    return connection


def _differs(connection: Connection, bind: Any, options: Mapping[str, Any]) -> bool:
    is_other = isinstance(bind, Connection) and bind is not connection
    return is_other or connection.get_execution_options() != options


class _BindSource(Source):
    """Lends a connection of the session's own bind, which may be a variant of the registered engine."""

    def __init__(self, registered: EngineSource, bind: Any, options: Mapping[str, Any]) -> None:
        self.resource, self.asynchronous = registered.resource, registered.asynchronous
        self.factory = registered  # The mutex of the join is shared with `Client.join`.
        self.has_lent = False
        self._bind = bind
        self._options = {key: value for key, value in options.items() if bind.get_execution_options().get(key) != value}

    def get_limit(self) -> PoolLimit | None:
        return None if isinstance(self._bind, Connection) else get_pool_limit(self._bind)

    async def acquire_for(self, scope: Scope) -> Any:
        if isinstance(scope.owner, ImplicitCommitter) and (limit := self.get_limit()):
            await scope.owner.await_admission(self.resource, limit)
        return await super().acquire_for(scope)

    async def acquire(self, timeout: float) -> Any:
        self.has_lent = True
        if not self.asynchronous:
            return self._connect()
        from sqlalchemy.ext.asyncio import AsyncConnection  # It needs greenlet.

        return AsyncConnection(self.factory._engine, await util.greenlet_spawn(self._connect))

    def _connect(self) -> Any:
        connection = self._bind if isinstance(self._bind, Connection) else self._bind.connect()
        try:
            return connection.execution_options(**self._options) if self._options else connection
        except BaseException:
            if connection is not self._bind:
                connection.close()
            raise

    async def release(self, handle: Any) -> None:
        if not isinstance(self._bind, Connection):
            await self.factory.release(handle)


@event.listens_for(Engine, "handle_error", retval=True)
def _add_native_class(context: ExceptionContext) -> Aborted | None:
    """A block adds the library's class to a timeout or deadlock at its end. A session's transaction has no block."""
    with detached():
        error, claim = context.original_exception, find_claim(context.connection)
    if isinstance(error, Aborted) and claim and isinstance(claim.scope.owner, ImplicitCommitter):
        return claim.scope.owner.add_native_class(error)
    return None
