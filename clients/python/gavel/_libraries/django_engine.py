"""Makes the databases with gavel's ENGINE act as one database within a transaction.

All of them enter the transaction at its start, so that Django and query caches see an atomic block everywhere. A
database connects only when the block uses it: an unused database may be down, or forbidden in a test.
"""

from __future__ import annotations

import collections
import contextlib
import functools
import itertools
from collections.abc import Iterator
from typing import Any, NamedTuple

from django.core.exceptions import ImproperlyConfigured
from django.db import connections
from django.db.utils import load_backend

from .._branch.branch import Branch
from .._scope import Scope, detached
from .._tasks import run_blocking
from .compatibility import PrivateNames
from .django import (
    ADAPTER_ATTRIBUTES,
    DatabaseAdapter,
    acting_locally,
    add_django_class,
    enter_database,
    exempt_aliases,
    get_adapter,
    has_engine,
    has_other_work,
    is_in_test_case,
    list_adapters,
    pass_pool_gate,
)

BACKEND = PrivateNames(
    "Django",
    "atomic_blocks",
    "closed_in_transaction",
    "commit_on_exit",
    "health_check_done",
    "queries_log",
    "queries_logged",
    optional=["_commit", "_set_autocommit"],
)
BACKEND_CLASS = PrivateNames(
    "Django",
    "close_if_health_check_failed",
    "validate_no_broken_transaction",
    "_savepoint",
    "_savepoint_commit",
    "_savepoint_rollback",
)
TRANSACTION_MODULE = PrivateNames("Django", "Atomic")

_callback_numbers = itertools.count()


def list_engine_aliases() -> list[str]:
    return [alias for alias, entry in list(connections.settings.items()) if _is_engine(entry.get("ENGINE"))]


@functools.cache
def _is_engine(name: str) -> bool:
    try:
        return has_engine(load_backend(name).DatabaseWrapper)
    except (ImproperlyConfigured, ImportError):  # Django raises the error again if the project uses that database.
        return False


def is_free(database: Any) -> bool:
    """Reports whether an atomic block at the database would be outermost, apart from the blocks of a TestCase."""
    if database.in_atomic_block:
        return is_in_test_case(database) and not (database.needs_rollback or get_adapter(database))
    return bool(database.settings_dict["AUTOCOMMIT"] if database.connection is None else database.autocommit)


def cover_databases(scope: Scope, exempt: set[str]) -> None:
    """Lets the remaining databases with gavel's ENGINE enter a transaction."""
    exempt_aliases[scope] = exempt
    for database in find_uncovered(exempt):
        with _hide_queries(database):
            enter_database(database, scope)
        database.gavel_adapter.is_hidden = True


def find_uncovered(exempt: set[str]) -> Iterator[Any]:
    """Yields the databases with gavel's ENGINE that can still enter a transaction."""
    for alias in list_engine_aliases():
        if alias not in exempt and is_free(database := connections[alias]):
            yield database


@contextlib.contextmanager
def _hide_queries(database: Any) -> Iterator[None]:
    """Keeps assertNumQueries from counting the start and end of a block that Django alone would not have."""
    log, database.queries_log = database.queries_log, collections.deque()
    try:
        yield
    finally:
        database.queries_log = log


class _CallbackSavepoints(set[str]):
    """The first field of an entry in run_on_commit. Django keeps this object when it rebuilds the entry."""

    number: int


class _SharedSavepoint(NamedTuple):
    names: dict[DatabaseAdapter, str]
    earlier_calls: int


class EngineAdapter(DatabaseAdapter):
    def __init__(self, database: Any, scope: Scope) -> None:
        super().__init__(database, scope)
        #: The query log leaves out the start and end of the database's block.
        self.is_hidden = False
        first = next(iter(self.list_peers()), None)
        #: The open blocks of transaction.atomic in the whole transaction.
        self.blocks: list[contextlib.AbstractContextManager[None]] = first.blocks if first else []
        self._branch: Branch | None = None
        self._shared_savepoints: dict[str, _SharedSavepoint] = {}

    def list_peers(self) -> list[EngineAdapter]:
        return [adapter for adapter in self.scope.owner.adapters if isinstance(adapter, EngineAdapter)]

    def is_unused(self) -> bool:
        return not (self._has_joined or self._is_enclosed)

    def connect(self) -> None:
        database = self.database
        if not database.in_atomic_block and database.connection is not None and database.connection.closed:
            database.close()
        if database.connection is not None or not is_free(database):
            with acting_locally(database):
                super().connect()
        else:  # Django clears this mark of an earlier block when it connects, which is now within the block.
            database.closed_in_transaction = False

    async def attach(self, scope: Scope, resource: str, bind: object) -> Branch:
        if self._adopted_driver is None:
            self.database.close_if_health_check_failed()
            self.database.ensure_connection()
        self._branch = await super().attach(scope, resource, bind)
        return self._branch

    @contextlib.contextmanager
    def suspend_block(self) -> Iterator[None]:
        """Puts an unused database into autocommit mode, so Django can open, check or close its connection."""
        self._check_unused()
        state = vars(self.database)
        outside = {
            "in_atomic_block": False, "autocommit": True, "needs_rollback": False, "atomic_blocks": [],
            "savepoint_ids": [], "run_on_commit": [],
        }  # fmt: skip
        inside = {name: state.pop(name) for name in (*outside, *ADAPTER_ATTRIBUTES) if name in state}
        try:
            state.update(outside)
            self._set_driver_autocommit(True)
            with detached():
                yield
        finally:
            state.update(inside)
            self._set_driver_autocommit(False)

    @contextlib.contextmanager
    def connect_late(self) -> Iterator[None]:
        """Encloses Django's connect(), which forgets all open blocks."""
        with add_django_class(self.database):
            self.scope.check()
        with pass_pool_gate(self.database, self.scope), self.suspend_block():
            yield

    def _set_driver_autocommit(self, autocommit: bool) -> None:
        connection = self.database.connection
        if connection is not None and not connection.closed:
            connection.autocommit = autocommit

    def abandon_connection(self) -> None:
        """Must come before the program closes the connection, because a pool may lend it again at once."""
        self.scope.fail("the block has closed its connection", resource=self._resource)
        if self._branch:
            run_blocking(self._branch.end())

    def leave(self) -> None:
        with _hide_queries(self.database) if self.is_hidden else contextlib.nullcontext():
            super().leave()

    def record_statement(self, sql: object) -> None:
        for alias in exempt_aliases.get(self.scope, ()):
            other = alias in connections and connections[alias]
            if other and has_engine(other) and other.in_atomic_block and not (get_adapter(other) or is_free(other)):
                raise self.scope.refuse(
                    f"an atomic block at database {alias!r} cannot cover {self.database.alias!r}, which is in the "
                    f"transaction of the request: add non_atomic_requests({self.database.alias!r}) to the view"
                )
        super().record_statement(sql)

    def create_shared_savepoint(self) -> str:
        """Is transaction.savepoint at all databases. Returns the savepoint's name at this database."""
        self.database.validate_no_broken_transaction()
        names: dict[DatabaseAdapter, str] = {}
        for adapter in list_adapters(self.scope):
            with acting_locally(adapter.database):
                names[adapter] = adapter.database.savepoint()
            adapter.local_savepoints.pop(names[adapter], None)
        self._shared_savepoints[names[self]] = _SharedSavepoint(names, self.scope.finished_calls)
        return names[self]

    def end_shared_savepoint(self, name: str, *, is_rollback: bool) -> None:
        """Releases a savepoint at all of its databases, or rolls them back to it."""
        self.database.validate_no_broken_transaction()
        scope, shared = self.scope, self._shared_savepoints.get(name)
        if shared and is_rollback and has_other_work(scope, shared.earlier_calls, len(shared.names)):
            raise scope.fail("a savepoint cannot undo work outside Django, or at a database that was added after it")
        names: dict[DatabaseAdapter, str] = shared.names if shared else {self: name}
        for i, adapter in enumerate(sorted(names, key=lambda adapter: not adapter.has_failed_statement())):
            database = adapter.database
            try:
                with acting_locally(database):
                    (database.savepoint_rollback if is_rollback else database.savepoint_commit)(names[adapter])
            except BaseException as error:
                if i:
                    scope.fail(f"a savepoint has ended at only some databases: {error}", cause=error)
                raise

    def number_last_callback(self) -> None:
        """Records the position of a new on_commit callback among the callbacks of all databases."""
        names, *rest = self.database.run_on_commit[-1]
        numbered = _CallbackSavepoints(names)
        numbered.number = next(_callback_numbers)
        self.database.run_on_commit[-1] = (numbered, *rest)

    def _run_callbacks(self) -> None:
        if not self._callbacks:
            return
        callbacks = []
        for peer in self.list_peers():
            callbacks += peer._callbacks
            peer._callbacks = []
        self._callbacks = sorted(callbacks, key=lambda entry: getattr(entry[0], "number", -1))
        try:
            super()._run_callbacks()
        finally:
            self._callbacks = []
