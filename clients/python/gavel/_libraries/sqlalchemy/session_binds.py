"""Turns the binds of gavel's session class into connections that have joined a transaction."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from sqlalchemy import event, util
from sqlalchemy.engine import Connection, Engine, ExceptionContext

from ..._core.commit import Committer
from ..._core.implicit import ImplicitCommitter, ImplicitSnapshotCommitter, await_admission
from ..._core.pool_gate import PoolLimit
from ..._core.source import Registry, Source, session_sources
from ..._errors import Aborted
from ..._scope import Scope, detached, find_claim
from . import private_names
from .adapters import list_binds
from .pools import get_pool_limit, run_from_library
from .sources import EngineSource

# These execution options belong to the database's transaction.
_MODES = ("isolation_level", "postgresql_readonly", "postgresql_deferrable")


def find_engine_source(bind: Any, registry: Registry | None) -> EngineSource | None:
    """Returns the registration of a bind's engine with the transaction's client, or else with the latest client."""
    sources = registry.sources.values() if registry else [r() for r in session_sources.valuerefs()]
    return next((s for s in reversed(list(sources)) if type(s) is EngineSource and s.has_pool_of(bind)), None)


def list_candidates(source: EngineSource, session: Any) -> list[str]:
    """Returns the resources that a session may use. Without binds, its get_bind chooses, as in Flask-SQLAlchemy."""
    binds = session.binds.values() if hasattr(session, "binds") else list_binds(session)
    sources, (last_key, candidates) = source.client._registry.sources, source.last_candidates
    key = len(sources), session.bind, *binds
    if key != last_key:
        pools = {bind.engine.pool for bind in list_binds(session)}
        engines = [other for other in list(sources.values()) if type(other) is EngineSource]
        candidates = [other.resource for other in engines if not pools or other._engine.pool in pools]
        if not any(isinstance(bind, Connection) for bind in key):  # A reference would keep it from its pool.
            source.last_candidates = key, candidates
    return candidates


def connect_bind(bind: Any, options: Mapping[str, Any]) -> Any:
    connection = bind if isinstance(bind, Connection) else bind.connect()
    try:
        changed = {key: value for key, value in options.items() if bind.get_execution_options().get(key) != value}
        return connection.execution_options(**changed) if changed else connection
    except BaseException:
        if connection is not bind:
            connection.close()
        raise


def begin_implicit(source: EngineSource, candidates: list[str], timeout: float) -> ImplicitCommitter:
    settings = source.client.transaction(timeout=timeout, separate=True)
    create = ImplicitSnapshotCommitter if settings._options.has_snapshots else ImplicitCommitter
    committer = create(settings._name_candidates([source.resource, *candidates]), source.asynchronous)
    run_from_library(committer.start(candidates), source.asynchronous)
    return committer


def join_bind(committer: Committer, lender: BindSource) -> Connection:
    """Returns the transaction's only connection to the resource."""
    try:
        handle = run_from_library(committer.join_registered(lender.resource, lender), lender.asynchronous)
    except Aborted as error:
        raise committer.add_native_class(error) from error.__cause__
    connection = getattr(handle, "sync_connection", handle)
    if not isinstance(connection, Connection) or not (lender.has_lent or lender.can_use(connection)):
        raise refuse_other_bind(committer.scope, lender.resource)
    return connection


def refuse_other_bind(scope: Scope, resource: str) -> Exception:
    return scope.refuse(
        f"{resource} has already joined through another session class, connection or execution options: use one "
        "engine for each database, and give differing options to the statements"
    )


def _select_modes(options: Mapping[str, Any]) -> dict[str, Any]:
    return {name: options[name] for name in _MODES if name in options}


class BindSource(Source):
    """Lends a connection of the session's own bind, which may be a variant of the registered engine."""

    def __init__(
        self, registered: EngineSource, bind: Any, options: Mapping[str, Any], *, is_shared: bool = False
    ) -> None:
        """`options` are the session's execution options. The session of a shared connection has them on its view."""
        self.resource, self.asynchronous = registered.resource, registered.asynchronous
        self.factory = registered  # The mutex of the join is shared with `Client.join`.
        self.has_lent = False
        self._bind, self._options, self._is_shared = bind, options, is_shared
        #: The options of a shared connection after the listeners for "engine_connect".
        self.lent_options = options

    def can_use(self, connection: Connection) -> bool:
        """Reports whether the session can work on a connection that has joined before."""
        if isinstance(self._bind, Connection) and self._bind is not connection:
            return False
        # An option such as schema_translate_map decides which rows a statement changes.
        found = connection.get_execution_options()
        if not self._is_shared:
            return found == self._options
        # A rollback fixture ignores the isolation level.
        return bool(self.factory.pinned) or _select_modes(found) == _select_modes(self._options)

    def get_limit(self) -> PoolLimit | None:
        return None if isinstance(self._bind, Connection) else get_pool_limit(self._bind)

    async def acquire_for(self, scope: Scope) -> Any:
        if isinstance(scope.owner, ImplicitCommitter) and (limit := self.get_limit()):
            await await_admission(scope.owner.pool_user, scope, self.resource, limit, scope.owner.request.timeout)
        return await super().acquire_for(scope)

    async def acquire(self, timeout: float) -> Any:
        self.has_lent = True
        if not self.asynchronous:
            return self._connect()
        return self.wrap_connection(await util.greenlet_spawn(self._connect))

    def _connect(self) -> Any:
        if not self._is_shared:
            return connect_bind(self._bind, self._options)
        if isinstance(self._bind, Connection):
            return connect_bind(self._bind, _select_modes(self._options))
        connection = connect_bind(self._bind, self._options)
        private_names.OPEN_CONNECTION.require_once(connection)
        self.lent_options, connection._gavel_lacks_outer = connection.get_execution_options(), True
        outer = {**self.factory._engine.get_execution_options(), **_select_modes(self.lent_options)}
        connection._execution_options = util.immutabledict(outer)
        return connection

    def wrap_connection(self, connection: Connection) -> Any:
        if not self.asynchronous:
            return connection
        from sqlalchemy.ext.asyncio import AsyncConnection  # It needs greenlet.

        return AsyncConnection(self.factory._engine, connection)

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
