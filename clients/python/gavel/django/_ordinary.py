"""An outermost atomic block that has used only the database that it names.

Django runs its own blocks at that database. The other databases with gavel's ENGINE are *dormant*: any use of one makes
gavel adopt the transaction, and open the same blocks there.
"""

from __future__ import annotations

import functools
from collections.abc import Callable
from types import TracebackType
from typing import Any, NamedTuple

from django.db import connections, transaction

from .._branch.driver import Driver, Status, unjoined_checks
from .._client import Client
from .._core.commit import Committer
from .._core.ordinary import OrdinaryTransaction
from .._core.outcome import describe_hook_failure
from .._core.retries import mark_conflict
from .._core.transaction import Transaction
from .._errors import Aborted, Error
from .._libraries.branches import create_ordinary_branch
from .._libraries.django import Savepoints, fail_as_unjoined, get_resource, watch_statements, wrap_native_error
from .._libraries.django_engine import EngineAdapter, cover_databases
from .._libraries.find_driver import find_driver
from .._tasks import run_blocking
from ._atomic import add_hook_class, run_outermost

# Reading these attributes is not a use of a database.
_SETTINGS = frozenset({"__class__", "__dict__", "alias", "settings_dict", "vendor"})


class AtomicMethods(NamedTuple):
    """The methods of Django's Atomic, without the engine's wrappers."""

    enter: Callable[..., None]
    exit: Callable[..., None]


def is_ready(database: Any) -> bool:
    """Reports whether a database has no transaction, and gavel would see each call of its driver."""
    connection = database.connection
    if database.in_atomic_block or database.gavel_ordinary:
        return False
    if connection is None:
        return True
    driver = database.gavel_driver
    if driver is None or driver.key is not connection:
        try:
            driver = None if connection.closed else find_driver(connection)
        except (TypeError, ValueError):  # A join reports why the connection cannot be guarded.
            return False
        if driver is None or driver.allows_hidden_calls or driver.is_enclosed:
            return False
        watch_statements(database)
        database.gavel_driver = driver
    return bool(database.autocommit) and driver.status() is Status.IDLE


class _AdoptedTransaction(Transaction):
    def __enter__(self) -> Transaction:
        return self


class OrdinaryBlock(OrdinaryTransaction):
    """`branch` is set at the first cursor. Until then, the savepoints of inner blocks are not sent."""

    _adopted: Transaction | None = None
    _is_adopting = False

    def __init__(
        self, client: Client, databases: list[Any], exempt: set[str], timeout: float, methods: AtomicMethods
    ) -> None:
        """The block names the first database. All databases must be ready."""
        OrdinaryTransaction.__init__(self, client, False)
        self._database, *self._dormant = databases
        self._exempt, self._timeout, self._methods = exempt, timeout, methods
        self._driver: Driver = self._database.gavel_driver
        self._atomic = transaction.Atomic(self._database.alias, True, False)
        #: Is `EngineAdapter.blocks`.
        self.blocks: list[Any] = []
        self._inner_blocks: list[_InnerBlock] = []
        # Dormant databases with their drivers. From the first cursor on, their autocommit is suspended.
        self._with_hidden_cursors: list[tuple[Any, Driver]] = []
        self._suspended: list[tuple[Any, Driver]] = []

    def __enter__(self) -> None:
        database = self._database
        # Django's methods repeat many checks. They are needed only for the query log, and for a backend's own methods.
        self._skips_django = not database.queries_logged and database.gavel_has_plain_blocks
        if self._skips_django:
            database.commit_on_exit, database.needs_rollback = True, False
            with database.wrap_database_errors:
                self._driver.set_idle_autocommit(False)
            database.autocommit = False
            database.in_atomic_block = True
            database.atomic_blocks.append(self._atomic)
        else:
            self._call_locally(self._methods.enter, self._atomic)
        database.gavel_ordinary = self
        try:
            for other in self._dormant:
                if other.connection is not None:
                    unjoined_checks[other.gavel_driver.key] = functools.partial(self._refuse_driver_call, other)
                    if other.gavel_driver.has_hidden_cursors:
                        self._with_hidden_cursors.append((other, other.gavel_driver))
                other.gavel_ordinary, other.__class__ = self, _derive_dormant_class(other.__class__)
            self.scope.adopt = self.adopt
            self.scope.enter()
        except BaseException as error:  # A signal handler can raise at any point.
            self.__exit__(type(error), error, None)
            raise

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        database = self._database
        commits = kind is None and not database.needs_rollback
        callbacks, is_adopted = database.run_on_commit, not self.scope.is_ordinary
        try:
            if self._suspended:
                self._resume_dormant()
            elif self.branch is None:
                self._claim_hidden_work()
            is_simple = not (database.savepoint_ids or isinstance(error, Error) or self._has_unseen_work())
            if not (is_simple and self.try_close(commits=commits)):
                is_adopted = True
                self._exit_adopted(kind, error, trace)
                return
            self._unmark_databases()
            if commits:
                run_blocking(self.commit())
            elif error is not None:
                mark_conflict(error, self.scope)
        finally:
            if not is_adopted:
                self._end_django_block()
        if commits and callbacks:
            try:
                database.run_on_commit = callbacks
                database.run_and_clear_commit_hooks()
            except Exception as failure:
                raise add_hook_class(describe_hook_failure(self.scope, failure)) from failure

    def admit_statement(self) -> bool:
        """Reports whether a statement at the block's database can run without an adoption."""
        if self.branch is None:
            with self.mutex:
                if self._driver.has_hidden_cursors and self._claim_hidden_work():
                    return self.scope.is_ordinary
                if not self.scope.is_ordinary or self._has_unseen_work() or self._driver.needs_guard_from_begin():
                    return False
                database = self._database
                if database.needs_rollback:
                    database.validate_no_broken_transaction()
                self._create_branch()
                for name in filter(None, database.savepoint_ids):
                    database._savepoint(name)
        return self.scope.is_ordinary

    def enter_inner(self, block: Any) -> bool:
        """Opens an inner block at the block's database, unless that needs an adoption."""
        with self.mutex:
            self._claim_hidden_work()
            if not self.scope.is_ordinary:
                return False
            self._call_locally(self._methods.enter, block)
            inner = _InnerBlock(self, self._database.savepoint_ids[-1])
            self.blocks.append(inner)
            self._inner_blocks.append(inner)
            if self._adopted:  # An execute wrapper has used gavel.
                inner.adopt(self._database.gavel_adapter)
            return True

    def exit_inner(self, *details: Any) -> None:
        with self.mutex:
            self._claim_hidden_work()
            if self._inner_blocks[-1].has_earlier_work and (details[0] or self._database.needs_rollback):
                fail_as_unjoined(self.scope, get_resource(self._database))
            if not self.scope.is_ordinary:
                self.adopt()
            inner = self._inner_blocks.pop()
            if inner.adopted:
                inner.adopted.__exit__(*details)
                return
            try:
                self._call_locally(self._methods.exit, self._atomic, *details)
            finally:
                if inner.savepoint and self._driver.status() is Status.CLOSED:
                    self._database.needs_rollback = False  # The outermost block would roll back without an error.

    def adopt(self) -> None:
        """Any thread may call it. The dormant databases enter at the first call in the block's own thread."""
        database, scope = self._database, self.scope
        with self.mutex:
            if self._is_adopting:
                return
            try:
                self._is_adopting = True
                if self._adopted is None:
                    self._claim_hidden_work()
                    self._adopt_first_database()
                if database.gavel_ordinary is self and database is connections[database.alias]:
                    self._unmark_databases()
                    if scope.open:
                        cover_databases(scope, self._exempt)
                    scope.adopt = None
            except BaseException as error:
                scope.fail(f"its databases could not enter: {error!r}", cause=error)
                raise
            finally:
                self._is_adopting = False

    def native_error(self, aborted: Aborted) -> Exception:
        return wrap_native_error(self._driver, aborted)

    async def _adopt(self) -> None:
        self.adopt()

    def _create_branch(self) -> None:
        self.branch = create_ordinary_branch(
            self.scope, get_resource(self._database), self._driver, self.mutex, self._adopt
        )
        # At a dormant database, a hidden cursor would commit each statement.
        for other, driver in self._with_hidden_cursors:
            self._suspended.append((other, driver))
            driver.suspend_autocommit()

    def _claim_hidden_work(self) -> bool:
        """Creates the branch if a hidden cursor has begun the transaction. Reports whether it has done so."""
        database, driver = self._database, self._driver
        if self.branch or not (driver.has_hidden_cursors and self.scope.is_ordinary):
            return False
        if not driver.has_library_transaction():
            return False
        self._create_branch()
        for inner in self._inner_blocks:
            inner.has_earlier_work = inner.savepoint is not None
        for name in filter(None, database.savepoint_ids):
            if database.needs_rollback or driver.status() is not Status.OPEN:
                fail_as_unjoined(self.scope, get_resource(database))
                break
            database._savepoint(name)
        if driver.needs_guard_from_begin():
            self.scope.is_ordinary = False
        return True

    def _resume_dormant(self) -> None:
        while self._suspended:
            other, driver = self._suspended[-1]
            if driver.has_library_transaction():
                if driver.status() is Status.IDLE:
                    self.scope.note_hazard(get_resource(other))
                fail_as_unjoined(self.scope, get_resource(other))
            driver.resume_autocommit()
            self._suspended.pop()  # A signal handler can raise at any point.

    def _adopt_first_database(self) -> None:
        settings = self.client.transaction(timeout=self._timeout)
        arguments = settings._service, settings._request, settings._options
        self._adopted = _AdoptedTransaction(*arguments)
        self._adopted._committer = Committer(*arguments, False, self.scope)
        if self.scope.open:
            adapter = self._database.gavel_create_adapter(self._database, self.scope)
            adapter.blocks = self.blocks
            adapter.adopt_block(self._driver if self.branch else None)
            for block in self._inner_blocks:
                block.adopt(adapter)

    def _exit_adopted(self, *details: Any) -> None:
        try:
            self.adopt()
        finally:
            assert self._adopted
            block = run_outermost(self._adopted)
            block.__enter__()
            block.__exit__(*details)

    def _end_django_block(self) -> None:
        database = self._database
        self.scope.leave()
        if database.gavel_ordinary:  # A signal handler can raise at any point.
            self.scope.close()
            if self.branch:
                self.branch.release()
            self._unmark_databases()
        database.run_on_commit = []
        if self.scope.committed and self._skips_django:
            database.atomic_blocks.pop()
            database.in_atomic_block = database.errors_occurred = False
            self._driver.set_idle_autocommit(True)
            database.autocommit = True
            return
        if self._driver.status() is Status.CLOSED:
            database.close()  # Django connects again at the next query.
        database.needs_rollback = not self.scope.may_have_committed
        self._call_locally(self._methods.exit, self._atomic, None, None, None)

    def _has_unseen_work(self) -> bool:
        return self.branch is None and self._driver.status() is not Status.IDLE

    def _refuse_driver_call(self, database: Any, _: object) -> None:
        raise fail_as_unjoined(self.scope, get_resource(database))

    def _unmark_databases(self) -> None:
        if self._suspended:
            self._resume_dormant()
        for other in self._dormant:
            object.__setattr__(other, "__class__", getattr(type(other), "gavel_base", type(other)))
            other.gavel_ordinary = None
            if other.connection is not None:
                unjoined_checks.pop(other.gavel_driver.key, None)
        self._database.gavel_ordinary = None

    def _call_locally(self, method: Callable[..., None], *args: Any) -> None:
        """Is a cheaper `acting_locally`."""
        self._database.gavel_is_local = True
        try:
            method(*args)
        finally:
            self._database.gavel_is_local = False


class _InnerBlock:
    def __init__(self, outer: OrdinaryBlock, savepoint: str | None) -> None:
        self._outer, self.savepoint = outer, savepoint
        self.adopted: Savepoints | None = None
        #: A hidden cursor has worked within the block before its savepoint was sent.
        self.has_earlier_work = False

    def adopt(self, adapter: EngineAdapter) -> None:
        self.adopted = Savepoints(adapter.scope, savepoint=self.savepoint is not None)
        self.adopted.adopt(adapter, self.savepoint)

    def __exit__(self, *details: Any) -> None:
        self._outer.exit_inner(*details)


@functools.cache
def _derive_dormant_class(base: Any) -> Any:
    def wake(database: Any, name: str) -> None:
        if name not in _SETTINGS:
            vars(database)["gavel_ordinary"].adopt()

    class DormantDatabaseWrapper(base):  # type: ignore[misc]
        gavel_base = base

        def __getattribute__(self, name: str) -> Any:
            wake(self, name)
            return base.__getattribute__(self, name)

        def __setattr__(self, name: str, value: object) -> None:
            wake(self, name)
            base.__setattr__(self, name, value)

    return DormantDatabaseWrapper
