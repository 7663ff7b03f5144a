"""The connections of Django within a transaction.

A database *enters* a transaction when Django's own atomic block opens for it. That sends no statement, and lets query
caches, on_commit and set_rollback work as usual. The database *joins* when its branch begins, at the latest before its
first statement. A request that uses one of several databases can therefore end with a plain commit.
"""

from __future__ import annotations

import contextlib
import re
import weakref
from collections.abc import Callable, Iterator
from functools import partial
from types import TracebackType
from typing import Any, cast

import django
from django import db
from django.apps import apps
from django.db import connections, transaction

from .._branch.branch import Branch, WriteDetector
from .._branch.driver import ENDED, Driver, Status
from .._core.adapter import Adapter
from .._core.pool_gate import PoolLimit
from .._core.source import Registry, Source
from .._errors import Aborted, log, sqlstate
from .._fork import ProcessMutex
from .._scope import Scope, current_scope, detached, list_entered
from .._tasks import run_blocking
from .branches import create_branch, create_write_detector
from .compatibility import PrivateNames, require_version
from .find_driver import find_driver
from .mysql import patch_mysql_drivers

_READ_OR_SAVEPOINT = re.compile(r"(\s*/\*[^*]*\*/)?[\s(]*(SELECT|SHOW|SET|SAVEPOINT|RELEASE|ROLLBACK)\b", re.IGNORECASE)
_SAVEPOINT_METHODS = ("_savepoint", "_savepoint_commit", "_savepoint_rollback")
_LOCK_FUNCTION = re.compile("_(un)?lock")
_PLAIN_STARTS = ("select", "insert", "update", "delete", "savepoint", "release", "rollback")
#: An adapter sets these attributes of its database.
ADAPTER_ATTRIBUTES = ("gavel_adapter", *_SAVEPOINT_METHODS)
_DATABASE = PrivateNames(
    "Django", *_SAVEPOINT_METHODS, "create_cursor", "execute_wrappers", "needs_rollback", "run_on_commit",
    "run_and_clear_commit_hooks", "savepoint_ids",
)  # fmt: skip
_BLOCK = PrivateNames("Django", "_from_testcase")
HANDLER = PrivateNames("Django", "make_view_atomic")
EXEMPT_VIEW = PrivateNames("Django", "_non_atomic_requests")

#: For the transaction of a view or of transaction.atomic: the aliases that non_atomic_requests has named.
exempt_aliases: weakref.WeakKeyDictionary[Scope, set[str]] = weakref.WeakKeyDictionary()
# The registered databases of all clients.
_registered_aliases: set[str] = set()
# The connections of all threads to other databases. Their aliases may be registered later.
_unwatched: weakref.WeakSet[Any] = weakref.WeakSet()
_registration_mutex = ProcessMutex()


class DatabaseSource(Source):
    def __init__(self, alias: str) -> None:
        self.alias = alias
        with _registration_mutex.get():
            _registered_aliases.add(alias)
            for connection in _unwatched:
                if connection.alias == alias:
                    watch_statements(connection)

    async def acquire(self, timeout: float) -> Any:
        return connections[self.alias]


def list_aliases(registry: Registry) -> list[str]:
    return [source.alias for source in list(registry.sources.values()) if isinstance(source, DatabaseSource)]


def list_adapters(scope: Scope) -> list[DatabaseAdapter]:
    return [adapter for adapter in scope.owner.adapters if isinstance(adapter, DatabaseAdapter)]


def get_adapter(database: Any) -> DatabaseAdapter | None:
    """Adopts an ordinary transaction of the database."""
    if ordinary := getattr(database, "gavel_ordinary", None):
        ordinary.adopt()
    return getattr(database, "gavel_adapter", None)


def get_resource(database: Any) -> str:
    return str(database.settings_dict.get("GAVEL_RESOURCE", database.alias))


def has_engine(database: Any) -> bool:
    """Reports whether the database has gavel's ENGINE."""
    return hasattr(database, "gavel_create_adapter")


@contextlib.contextmanager
def acting_locally(database: Any) -> Iterator[None]:
    """Keeps gavel's ENGINE from extending Django's blocks and savepoints to other databases, and from connecting."""
    before, database.gavel_is_local = getattr(database, "gavel_is_local", False), True
    try:
        yield
    finally:
        database.gavel_is_local = before


class _LocalBlock:
    """Django's own atomic block at one database."""

    def __init__(self, database: Any, savepoint: bool = True) -> None:
        self._database = database
        self._block = transaction.atomic(database.alias, savepoint)

    def __enter__(self) -> None:
        with acting_locally(self._database):
            self._block.__enter__()

    def __exit__(self, *details: Any) -> None:
        with acting_locally(self._database):
            self._block.__exit__(*details)


def check_supported(database: Any) -> None:
    if database.vendor == "mysql":
        patch_mysql_drivers()
    elif database.vendor != "postgresql":
        raise TypeError(f"database {database.alias!r} ({database.vendor}) cannot join: use PostgreSQL or MySQL")
    require_version("Django", django.__version__, "4.2")
    _DATABASE.require(database)


def check_can_enter(database: Any, registry: Registry) -> None:
    """Connects, and raises if the database's transaction belongs to other code."""
    check_supported(database)
    with detached():  # Receivers of connection_created may run queries.
        database.ensure_connection()
    if database.vendor == "mysql":
        find_driver(database.connection)  # Only the guard notices a transaction that the driver begins.
    if database.autocommit:
        return
    if not database.in_atomic_block:
        problem = "has autocommit turned off, so gavel must not commit it: call set_autocommit(True) first"
    elif get_adapter(database):
        problem = (
            "is in another transaction: name all aliases in the outermost block, or give a separate transaction a "
            "second alias of the database"
        )
    elif getattr(database, "gavel_allows_ddl", False):
        problem = "is in the atomic block of a migration: give the operation atomic=False"
    elif not is_in_test_case(database):
        problem = (
            f'is in an atomic block of Django: set its ENGINE to "gavel.django.{database.vendor}", or make '
            "gavel.django.atomic the outermost block; for ATOMIC_REQUESTS, add gavel.django.AtomicRequestsMiddleware"
        )
    elif not registry.is_test_mode:
        problem = 'is in the transaction of a TestCase: set TEST_RUNNER = "gavel.django.test.Runner"'
    else:
        return
    raise transaction.TransactionManagementError(f"database {database.alias!r} {problem}")


def is_in_test_case(database: Any) -> bool:
    """Reports whether the innermost atomic block belongs to a TestCase."""
    blocks = database.atomic_blocks
    if not blocks:
        return False
    _BLOCK.require(blocks[-1])
    return bool(blocks[-1]._from_testcase)


def enter_database(database: Any, scope: Scope) -> DatabaseAdapter:
    """Opens the database's atomic block for a transaction, unless that is already open."""
    adapter = get_adapter(database)
    if adapter is not None and adapter.scope is scope:
        return adapter
    if database is not connections[database.alias]:
        raise TypeError(f"only the current thread's connections[{database.alias!r}] can join")
    for other in list_adapters(scope)[:1]:  # All adapters have one thread.
        other.check_thread()
    adapter = cast(DatabaseAdapter, getattr(database, "gavel_create_adapter", DatabaseAdapter)(database, scope))
    adapter.connect()
    scope.owner.add_adapter(adapter)
    adapter.enter()
    # Work at this database must be undone too if an enclosing inner block fails.
    for block in scope.inner_blocks:
        if isinstance(block, Savepoints):
            block.add(adapter)
    return adapter


@contextlib.contextmanager
def pass_pool_gate(database: Any, scope: Scope) -> Iterator[None]:
    """Encloses the code that connects to a database for a transaction."""
    pool, user, resource = getattr(database, "pool", None), scope.owner.pool_user, get_resource(database)
    limit = PoolLimit(pool, getattr(pool, "max_size", 0))
    if database.connection is None:
        run_blocking(user.request(scope, resource, limit))
    may_wait = database.connection is None and not scope.asynchronous
    try:
        with scope.owner.watch_outage(resource) if may_wait else contextlib.nullcontext():
            yield
    except BaseException as error:
        if isinstance(error, db.OperationalError):
            scope.database_errors.record(resource, sqlstate(error))
        user.leave()  # The program may catch the error, and then it no longer waits.
        raise
    user.connect(resource, limit)


def watch_if_registered(connection: Any, **_: object) -> None:
    """Receives connection_created."""
    with _registration_mutex.get():
        if connection.alias in _registered_aliases:
            watch_statements(connection)
        else:
            _unwatched.add(connection)


def watch_statements(connection: Any) -> None:
    """Makes a connection of Django admit each statement."""
    if _execute_statement in connection.execute_wrappers:
        return
    # execute_wrapper() removes the last entry at the end of its block.
    connection.execute_wrappers.insert(0, _execute_statement)
    create = connection.create_cursor

    def create_cursor(*args: Any, **kwargs: Any) -> Any:
        if not _is_ordinary_statement(connection):
            with add_django_class(connection):
                _admit_statement(connection)  # COPY and callproc bypass the execute wrappers.
        return create(*args, **kwargs)

    connection.create_cursor = create_cursor


def _execute_statement(execute: Callable[..., Any], sql: str, params: Any, many: bool, context: dict[str, Any]) -> Any:
    database = context["connection"]
    if database.in_atomic_block and _may_change_session(sql) and (scope := current_scope()):
        scope.may_have_changed_session = True
    if _is_ordinary_statement(database):
        return execute(sql, params, many, context)
    with add_django_class(database):
        _admit_statement(database)  # The cursor may be older than the transaction.
        if adapter := get_adapter(database):
            adapter.record_statement(sql)
        return execute(sql, params, many, context)


def _may_change_session(sql: object) -> bool:
    """Reports whether a statement may set or restore state that a rollback does not undo."""
    text = str(sql).lower()
    return not text.startswith(_PLAIN_STARTS) or "@" in text or _LOCK_FUNCTION.search(text) is not None


@contextlib.contextmanager
def add_django_class(database: Any) -> Iterator[None]:
    """Gives Aborted the class of its cause, for an `except` within the block."""
    try:
        yield
    except Aborted as error:
        if adapter := getattr(database, "gavel_adapter", None):
            raise adapter.scope.owner.add_native_class(error) from error.__cause__
        raise


def _is_ordinary_statement(database: Any) -> bool:
    """Reports whether a statement is outside all transactions of gavel, or admitted to an ordinary transaction."""
    if ordinary := getattr(database, "gavel_ordinary", None):
        return list_entered() == (ordinary.scope,) and ordinary.admit_statement()
    return not list_entered() and getattr(database, "gavel_adapter", None) is None


def _admit_statement(database: Any) -> None:
    scope, adapter, alias = current_scope(), get_adapter(database), database.alias
    if adapter is None and has_engine(database) and database.gavel_is_independent():
        return
    if scope is not None and (adapter is None or adapter.scope is not scope):
        # An inner block of an exempt view still promises all or nothing.
        is_exempt = alias in exempt_aliases.get(scope, ()) and not scope.inner_blocks
        is_own = alias in list_aliases(scope.owner.options.registry)
        if is_own and not is_exempt:
            scope.check()
            raise scope.refuse(
                f"a statement at database {alias!r} would run outside the transaction: run it in the transaction's "
                f"thread within gavel.django.atomic({alias!r}), or within gavel.detached()"
            )
        if alias in _registered_aliases and not (is_own or adapter):
            scope.check()
            raise scope.refuse(
                f"database {alias!r} is registered with another client, so its statement would run outside the "
                "transaction: use gavel.django.atomic with that client, or gavel.detached()"
            )
    if adapter is not None:
        adapter.join()


def fail_as_unjoined(scope: Scope, resource: str) -> Exception:
    return scope.fail(
        f"the driver's connection was used before it joined: call connection.cursor() or client.join({resource!r}) "
        "first",
        resource=resource,
    )


def wrap_native_error(driver: Driver | None, aborted: Aborted) -> Exception:
    """Django and the drivers use the class names of PEP 249."""
    classes = type(driver.native_error(aborted)).__mro__ if driver else ()
    name = next((kind.__name__ for kind in classes if hasattr(db, kind.__name__)), "OperationalError")
    error: Exception = getattr(db, name)(str(aborted))
    return error


class DatabaseAdapter(Adapter):
    """Keeps a database in an atomic block, and ends that block with the outcome of the transaction."""

    def __init__(self, database: Any, scope: Scope) -> None:
        self.database = database
        self.scope = scope
        self._resource = get_resource(database)
        # Within a TestCase the block is a savepoint, and the test owns the on_commit callbacks.
        self._is_enclosed: bool = database.in_atomic_block
        self._depth = len(database.savepoint_ids) + self._is_enclosed
        self._block: Any = None
        self._has_joined = False
        self._adopted_driver: Driver | None = None
        self._deferred_savepoints: dict[str, Callable[[], None]] = {}
        #: The open savepoints that no inner block of gavel owns. They undo work only at this database.
        self.local_savepoints: dict[str, None] = {}
        self._writes: WriteDetector | None = None
        self._callbacks: list[Any] = []
        #: The watched inner blocks that have writes at this database, in the order of their first write.
        self.writers: dict[Savepoints, None] = {}
        self._writers_at_savepoint: dict[str, int] = {}
        # Completed inner blocks whose writes a savepoint has undone here. They must be undone everywhere.
        self._undone_writers: list[Savepoints] = []

    def connect(self) -> None:
        """Must come before `enter`. Raises if the database cannot enter."""
        with pass_pool_gate(self.database, self.scope):
            check_can_enter(self.database, self.scope.owner.options.registry)

    def enter(self) -> None:
        block = _LocalBlock(self.database)
        with detached():
            block.__enter__()
            self._own_block(block)

    def adopt_block(self, driver: Driver | None) -> None:
        """Replaces `connect` and `enter` for an ordinary transaction. With a driver, the database has been used."""
        database, committer = self.database, self.scope.owner
        self._is_enclosed, self._depth, self._adopted_driver = False, 0, driver
        committer.add_adapter(self)
        committer.pool_user.enter(())
        with pass_pool_gate(database, self.scope):
            self._own_block(_LocalBlock(database))
        if driver:
            run_blocking(committer.adopt(self._resource, database, self))

    def _own_block(self, block: _LocalBlock) -> None:
        self._block, self.database.gavel_adapter = block, self
        watch_statements(self.database)
        vars(self.database).update({name: getattr(self, name) for name in _SAVEPOINT_METHODS})

    def join(self) -> None:
        """Begins the branch, unless it has begun."""
        if self._has_joined:
            return
        database, scope = self.database, self.scope
        database.validate_no_broken_transaction()
        with database.wrap_database_errors:
            run_blocking(scope.owner.join(self._resource, database, None))

    def has_failed_statement(self) -> bool:
        """Reports whether PostgreSQL accepts only a rollback."""
        return self._has_joined and self._driver.status() is Status.FAILED

    def poll_writes(self) -> bool:
        """Reports whether the database may have been written since the last call."""
        return self._writes is not None and run_blocking(self._writes.poll())

    def record_writes(self) -> None:
        """Attributes the writes since the last poll to the open inner blocks."""
        if (blocks := self._list_watched_blocks()) and self.poll_writes():
            self.writers.update(dict.fromkeys(blocks))

    def record_statement(self, sql: object) -> None:
        """Counts a statement as a write unless it looks like a read. A poll misses NOTIFY."""
        if (blocks := self._list_watched_blocks()) and not _READ_OR_SAVEPOINT.match(str(sql)):
            self.writers.update(dict.fromkeys(blocks))

    def _skip_earlier_writes(self) -> None:
        if self._list_watched_blocks():
            self.poll_writes()

    def _list_watched_blocks(self) -> list[Savepoints]:
        blocks = (block for block in self.scope.inner_blocks if isinstance(block, Savepoints))
        return [block for block in blocks if block.is_in_local_savepoint and block not in self.writers]

    def check_thread(self) -> None:
        if self.database is not connections[self.database.alias]:
            raise self.scope.refuse("Django's connections belong to one thread: use gavel.detached() in other threads")

    async def attach(self, scope: Scope, resource: str, bind: object) -> Branch:
        if self._adopted_driver is None:
            self._check_unused()
        self._driver = self._adopted_driver or find_driver(self.database.connection)
        branch = create_branch(scope, resource, self._driver)
        branch.is_enclosed, self._has_joined = self._is_enclosed, True
        self._writes = create_write_detector(branch)
        return branch

    async def after_begin(self) -> None:
        for send in self._deferred_savepoints.values():
            send()
        self._skip_earlier_writes()

    async def before_submit(self, branch: Branch) -> None:
        self.writers.update(dict.fromkeys(self._list_watched_blocks()))

    async def before_prepare(self) -> None:
        if self.database.needs_rollback:
            raise self.scope.fail("Django has marked the block for rollback", resource=self._resource)
        if len(self.database.savepoint_ids) > self._depth:
            raise self.scope.fail("an inner atomic block is still open", resource=self._resource)
        if any(block.has_remaining_work() for block in self._undone_writers):
            raise self.scope.fail(
                "a savepoint of Django has undone only a part of a gavel.django.atomic block: replace the enclosing "
                "transaction.atomic with gavel.django.atomic",
                resource=self._resource,
            )
        self._check_unused()
        if self.scope.is_part and (tables := self._list_changed_cached_tables()):
            raise self.scope.fail(
                "a called service commits after its response, so django-cachalot could keep old rows: add "
                f"{', '.join(tables)} to CACHALOT_UNCACHABLE_TABLES",
                resource=self._resource,
            )

    def _list_changed_cached_tables(self) -> list[str]:
        if not (apps.ready and apps.is_installed("cachalot")):
            return []
        from .cachalot import list_changed_tables

        return list_changed_tables(self.database.alias)

    def _check_unused(self) -> None:
        """Raises if the driver's connection has run a statement that neither Django nor the branch has seen."""
        connection = None if self._has_joined or self._is_enclosed else self.database.connection
        if connection is not None and find_driver(connection).status() not in ENDED:
            raise fail_as_unjoined(self.scope, self._resource)

    async def release(self, committed: bool) -> None:
        self.leave()

    def leave(self) -> None:
        """Ends Django's block after the branch has ended. It may be repeated after an interrupt."""
        database = self.database
        # Django would end a block of the current thread, and the garbage collector can call this from any thread.
        if self._block is None or database is not connections[database.alias]:
            return
        # A cache that assumes a commit only drops too many rows. A cache that assumes a rollback serves stale rows.
        is_commit = self.scope.may_have_committed or (self.scope.hazard is not None and self._has_joined)
        is_closed = self._has_joined and self._driver.status() is Status.CLOSED
        # The thread keeps its connection, so a needless close would drop a lock or a setting from before the block.
        needs_cleanup = self.scope.has_refused_work and self.scope.may_have_changed_session
        is_dirty = self._has_joined and needs_cleanup and not self._is_enclosed
        if is_dirty and not is_closed and database.connection is not None:
            log.warning("the connection of %r is closed, because its failed block could not clean up", database.alias)
            self._driver.close()  # Django's close() may only return the connection to a pool.
            is_closed = True
        may_commit_later = is_commit and (not self.scope.committed or self._resource in self.scope.owner.pending)
        with detached():
            block, self._block = self._block, None
            for name in ADAPTER_ATTRIBUTES:
                vars(database).pop(name, None)
            if not self._is_enclosed:  # The callbacks wait until all databases have left their blocks.
                self._callbacks, database.run_on_commit = database.run_on_commit, []
            if is_closed:
                database.close()  # Django connects again at the next query.
            database.needs_rollback = not is_commit
            try:
                tables = self._list_changed_cached_tables() if may_commit_later else []
            finally:
                block.__exit__(None, None, None)
            if tables:
                from .cachalot import bypass_cache

                bypass_cache(database.alias, tables, self.scope)

    async def after_commit(self) -> None:
        self.leave()
        self._run_callbacks()

    def has_outcome_hooks(self) -> bool:
        return bool(self._callbacks)

    async def after_remote_outcome(self, committed: bool) -> None:
        try:
            if committed:
                self._run_callbacks()
        finally:
            connections.close_all()  # No request ends in this thread.

    def _run_callbacks(self) -> None:
        if self._callbacks:
            database = connections[self.database.alias]
            database.run_on_commit = self._callbacks
            database.run_and_clear_commit_hooks()

    def native_error(self, aborted: Aborted) -> Exception | None:
        return wrap_native_error(self._driver if self._has_joined else None, aborted)

    # These replace the methods of the database. A savepoint alone does not make the database join. In a failed
    # transaction, the end of a savepoint is skipped, because its error would hide the application's exception.

    def _savepoint(self, name: str, *args: Any, **kwargs: Any) -> None:
        self.record_writes()
        self._writers_at_savepoint[name], self.local_savepoints[name] = len(self.writers), None
        send = partial(type(self.database)._savepoint, self.database, name, *args, **kwargs)
        if self._has_joined:
            send()
        else:
            self._deferred_savepoints[name] = send

    def _savepoint_commit(self, name: str, *args: Any, **kwargs: Any) -> None:
        while name in self.local_savepoints:
            self.local_savepoints.popitem()
        if not self._has_joined and name in self._deferred_savepoints:
            while name in self._deferred_savepoints:
                self._deferred_savepoints.popitem()
        elif not self.scope.has_failed():
            type(self.database)._savepoint_commit(self.database, name, *args, **kwargs)

    def _savepoint_rollback(self, name: str, *args: Any, **kwargs: Any) -> None:
        while len(self.writers) > self._writers_at_savepoint.get(name, 0):
            block, _ = self.writers.popitem()
            if block not in self.scope.inner_blocks:
                self._undone_writers.append(block)
        if not self._has_joined and name in self._deferred_savepoints:
            while next(reversed(self._deferred_savepoints)) != name:
                self._deferred_savepoints.popitem()
        elif not self.scope.has_failed():
            type(self.database)._savepoint_rollback(self.database, name, *args, **kwargs)
            self._skip_earlier_writes()


class Savepoints:
    """An inner block. Its work stays at all databases of the transaction, or is undone at all of them."""

    def __init__(self, scope: Scope, *, savepoint: bool) -> None:
        self._scope = scope
        self._savepoint = savepoint
        self._earlier_calls = scope.finished_calls
        self._blocks: dict[DatabaseAdapter, _LocalBlock] = {}
        self._ended_with_other_work = False
        #: A rollback could undo the block at only one database, so the adapters must know where the block writes.
        self.is_in_local_savepoint = any(adapter.local_savepoints for adapter in list_adapters(scope))

    def __enter__(self) -> None:
        with contextlib.ExitStack() as entered:
            for adapter in list_adapters(self._scope):
                adapter.check_thread()
                self.add(adapter)
                entered.push(self._blocks[adapter])
                if self.is_in_local_savepoint:
                    if not self._savepoint:  # Otherwise `add` has recorded the writes of the enclosing blocks.
                        adapter.record_writes()
                    adapter.poll_writes()
            entered.pop_all()
        self._scope.inner_blocks.append(self)

    def adopt(self, first: DatabaseAdapter, savepoint: str | None) -> None:
        """Replaces `__enter__` for a block that Django has opened at the database of an ordinary transaction."""
        self._blocks[first] = _LocalBlock(first.database)
        if savepoint and not first._has_joined:
            first._savepoint(savepoint)
            del first.local_savepoints[savepoint]
        for adapter in list_adapters(self._scope):
            if adapter is not first:
                self.add(adapter)
        self._scope.inner_blocks.append(self)

    def add(self, adapter: DatabaseAdapter) -> None:
        block = _LocalBlock(adapter.database, self._savepoint)
        block.__enter__()
        adapter.local_savepoints.pop(adapter.database.savepoint_ids[-1], None)
        self._blocks[adapter] = block

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        scope, blocks = self._scope, contextlib.ExitStack()
        # A database that may reject RELEASE ends first. Its error then makes the other databases roll back too.
        joined = [adapter for adapter in self._blocks if adapter._has_joined]
        failed = [adapter for adapter in joined if adapter.has_failed_statement()]
        for adapter in sorted(self._blocks, key=(failed or joined).__contains__):
            blocks.push(self._blocks[adapter])
        if error is not None or any(adapter.database.needs_rollback for adapter in self._blocks):
            for adapter in self._blocks:
                adapter.database.needs_rollback = True
            if self._has_other_work():
                scope.fail("an inner block has failed, and a savepoint cannot undo work outside Django", cause=error)
        else:
            for adapter in list_adapters(scope):
                blocks.callback(adapter.record_writes)
        try:
            blocks.__exit__(kind, error, trace)
        except BaseException as failure:
            # Another database may already have released its savepoint.
            is_undone = (failed or len(joined) == 1) and isinstance(failure, db.DatabaseError)
            if (len(self._blocks) > 1 and not is_undone) or self._has_other_work():
                scope.fail(f"an inner block could not end: {failure}", cause=failure)
            raise
        finally:
            scope.inner_blocks.remove(self)
            self._ended_with_other_work = self._has_other_work()

    def has_remaining_work(self) -> bool:
        """Reports whether a commit may apply some work of the completed block."""
        return self._ended_with_other_work or any(self in adapter.writers for adapter in list_adapters(self._scope))

    def _has_other_work(self) -> bool:
        return has_other_work(self._scope, self._earlier_calls, len(self._blocks))


def has_other_work(scope: Scope, earlier_calls: int, databases: int) -> bool:
    """Reports whether another service or library may have worked since savepoints were set at that many databases."""
    has_calls = scope.pending_calls or scope.finished_calls > earlier_calls
    return bool(has_calls or scope.owner.manual_resources or len(scope.owner.adapters) > databases)
