"""The ordinary transaction at a database that has opted in as a delegate. It needs no XA.

    alone        SET_GUARD, work, CHECK_GUARD, COMMIT
    delegate     SET_GUARD, work, LOCK, work, CHECK_GUARD, INSERT_DELEGATE_ROW, (grant), INSERT_MARKER, COMMIT, UNLOCK

Autocommit is off throughout. After a hidden commit or a deadlock, later statements therefore run in a new transaction,
which lacks the guard's savepoint. A framework's transaction that stays alone sends no CHECK_GUARD.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any, TypeVar, cast

from .._branch.branch import OrdinaryBranch
from .._branch.driver import Status
from .._branch.enlistment import Enlistment
from .._errors import Error, sqlstate
from .._scope import Scope
from .._tasks import run_blocking
from . import branch_sql as sql
from .bulk import BulkInserts
from .driver import MysqlDriver, get_error_number
from .server import OTHER_DATABASE, CheckError
from .text import find_effect, split_text
from .transactions import BranchName, UnnamedTransaction

T = TypeVar("T")

_FOUND_ROWS = re.compile(r"\bFOUND_ROWS\s*\(", re.I)


class DelegateTransaction(UnnamedTransaction):
    #: It is set once the coordinator knows the branch.
    name: BranchName | None = None
    #: A statement has run that may commit. A watched stored program counts only after `check_calls`.
    may_have_committed = False
    #: The result of COUNT_COMMITS, from `watch_calls` until `check_calls` succeeds.
    counts: Sequence[str] | None = None
    _has_call_guard = False
    # An error, a stream, or the check of a stored program explains a lost guard.
    _may_be_rolled_back = False
    _restores_autocommit = False
    # A step has failed that relies on the cached facts about the server.
    _doubts_server = False

    def start(self, modes: Sequence[str], bulk: BulkInserts) -> None:
        """The connection must have passed `MysqlDriver.may_delegate`."""
        driver, session = self._driver, self._driver.session
        if session.may_have_transaction:  # The guard would become a part of an open transaction.
            driver.inspect_server()
        self._set_guard(modes, bulk)
        if driver.get_thread_id() != session.identified_thread:  # The library has reconnected, and lost the settings.
            driver.inspect_server()
            self._set_guard(modes, bulk)
        session.may_have_transaction, session.next_modes = False, ()

    def check_server(self) -> None:
        """IDENTIFY would consume a pending SET TRANSACTION, so LOCK and INSERT_ROW check the cached facts."""

    def _set_guard(self, modes: Sequence[str], bulk: BulkInserts) -> None:
        driver = self._driver
        if driver.is_autocommit():
            self._restores_autocommit = True
            driver.run_command("SET autocommit = 0")
        if modes:
            driver.set_modes(modes)
        bulk.begin(sql.SET_GUARD)

    def record_text(self, text: str, effect: int) -> None:
        """Must precede the text. If backslash escapes are off, the server may split it into other statements."""
        self.may_have_committed |= effect > (sql.CALLS if self.counts else sql.KEEPS)
        self.may_have_committed |= ";" in text and "\\" in text and not self._driver.has_backslash_escapes()

    def watch_calls(self) -> None:
        """Precedes a stored program. Without it, a later deadlock could not be told from the program's commit."""
        counts = self._driver.run(sql.COUNT_COMMITS)
        self._has_call_guard = self._driver.try_run(sql.SET_CALL_GUARD, sql.NO_SAVEPOINTS)
        self.counts = counts

    def needs_found_rows(self, statement: str) -> bool:
        """Reports whether `check_calls` would replace the FOUND_ROWS() that a statement reads."""
        return not self._has_call_guard and bool(_FOUND_ROWS.search(statement))

    def check_calls(self) -> None:
        """Must precede each SET, which would count. It drops the savepoints that the stored programs have set."""
        if self.counts and not self.has_ended and not self._driver.try_run(sql.CHECK_CALL_GUARD, sql.UNKNOWN_SAVEPOINT):
            self._may_be_rolled_back = True
            self.may_have_committed |= self._driver.run(sql.COUNT_COMMITS) != self.counts
        self.counts = None

    def is_uncommitted(self) -> bool:
        """Reports whether none of the work can have committed. Only ROLLBACK may follow."""
        if not self.try_end():
            self.check_calls()
            has_reconnected = self._driver.get_thread_id() != self._driver.session.identified_thread
            self.may_have_committed |= not (self._may_be_rolled_back or has_reconnected)
        return self.has_ended or not self.may_have_committed

    def record_error(self, error: BaseException) -> None:
        number = get_error_number(error)
        self._may_be_rolled_back |= number in sql.FATAL or number in sql.CONFLICTS

    def record_stream(self) -> None:
        """The program fetches streamed rows directly from the library, so gavel would miss a deadlock among them."""
        self._may_be_rolled_back = True

    def record_success(self) -> None:
        """A procedure, or the library's automatic reconnect, can turn autocommit on."""
        self.may_have_committed |= self._driver.is_autocommit()

    def lock(self, scope: Scope, enlistment: Enlistment) -> BranchName:
        """Takes the user lock within the open transaction. It may be repeated."""
        self.name = self.name or BranchName(self._driver, scope, enlistment.name)
        self.check_calls()
        self._doubts_server = True
        self.name.lock()
        if not self._driver.server.is_registered(enlistment):
            raise CheckError("3D000", OTHER_DATABASE)
        self._doubts_server = False
        return self.name

    def insert_row(self, scope: Scope, enlistment: Enlistment) -> dict[str, Any]:
        name, self._doubts_server = self.lock(scope, enlistment), True
        evidence = name.insert_row(sql.INSERT_DELEGATE_ROW)
        self._doubts_server = False
        return evidence

    def insert_marker(self, id: str, grant: Mapping[str, Any]) -> None:
        """The marker is sent once. After an error, the transaction must roll back."""
        assert self.name
        driver, self._doubts_server = self._driver, True
        if not driver.server.has_identity(grant["at"]["identity"]):
            raise CheckError("40001", "the coordinator has granted the commit at another server or database")
        decision = base64.b64decode(grant["decision"]).hex()
        try:
            driver.run(self.name.fill_text(sql.INSERT_MARKER, f"'{id}'", f"X'{decision}'"))
        except Exception as error:
            number = get_error_number(error)
            if number == sql.DUPLICATE_KEY:
                raise CheckError("40001", "the coordinator has stopped waiting for the commit") from error
            if number in sql.BAD_SETTINGS or number in sql.NO_ACCESS:
                raise CheckError("40001", "the marker was refused: a setting or a privilege has changed") from error
            raise
        if (count := driver.count_affected_rows()) != 1:
            raise CheckError("55000", f"the INSERT of the marker must affect one row (got {count})")
        self._doubts_server = False

    def try_commit_marker(self) -> bool:
        """Reports False after a rollback for a read-only server. Only UNLOCK proves either result."""
        try:
            self.commit()
        except Exception as error:
            if get_error_number(error) != sql.READ_ONLY:
                raise
            self._doubts_server = True
            self._driver.run_command(sql.ROLLBACK)
            return False
        return True

    def restore_session(self) -> None:
        """Must come after COMMIT or ROLLBACK, because turning autocommit on commits."""
        driver = self._driver
        if self.name:
            self.name.unlock()
        if self.name and not self._doubts_server and not driver.is_identified(None):
            driver.refresh_identity()
        if self._restores_autocommit:
            driver.run_command("SET autocommit = 1")
        if self._doubts_server:
            driver.session.server = None


class UnguardedBranch(OrdinaryBranch):
    """A framework's transaction while it is alone. It begins with its first statement, whose caller gets any error."""

    driver: MysqlDriver
    transaction: DelegateTransaction | None = None
    #: It is set together with `transaction`.
    bulk: BulkInserts
    last_statements: Sequence[str] = ()

    def run_text(self, send: Callable[[], T], text: str) -> T:
        """Is `Guard.run_text`. A Guard takes over for XA, after a failure, and to override unique_checks."""
        scope, driver = self.scope, self.driver
        with self.mutex:
            try:
                if scope.is_ordinary and (transaction := self.transaction or self._try_start()):
                    statements = split_text(text, driver.is_mariadb())
                    if not (self.bulk.is_overridden or self.bulk.record(statements)):
                        driver.session.is_streaming, self.last_statements = False, statements
                        transaction.record_text(text, find_effect(statements))
                        result = driver.call_unguarded(send)
                        transaction.record_success()
                        if scope.last_sqlstate:
                            scope.database_errors.record_success(self.resource)
                        return result
            except UnicodeEncodeError:  # Nothing was sent.
                raise
            except BaseException as error:
                self._record_failure(error)
                raise
            run_blocking(self.adopt())
        guard: Any = scope.claims[id(driver.key)]
        if guard is self:
            raise scope.error() if scope.has_failed() else scope.late_error()
        return cast(T, guard.run_text(send, text))

    def _try_start(self) -> DelegateTransaction | None:
        # The join of a Guard reports an open transaction.
        if self.driver.may_delegate() and not self.driver.session.may_have_transaction:
            transaction, self.bulk = DelegateTransaction(self.driver), BulkInserts(self.driver)
            transaction.start((), self.bulk)
            self.transaction = transaction
        return self.transaction

    def _record_failure(self, error: BaseException) -> None:
        scope = self.scope
        if isinstance(error, Exception) and not scope.has_failed():
            scope.last_sqlstate = sqlstate(error)
            scope.database_errors.record(self.resource, scope.last_sqlstate)
        if get_error_number(error) and self.transaction:
            self.transaction.record_error(error)
        else:
            self.fail(str(error) or repr(error), error)
            self.driver.close()

    def fail(self, why: str, cause: BaseException | None = None) -> Error:
        return self.scope.fail(why, resource=self.resource, cause=cause)

    def is_unchecked(self) -> bool:
        """Is `Guard.is_unchecked`."""
        return True

    def may_keep_changes(self) -> bool:
        return bool(self.transaction and self.transaction.may_have_committed)

    def is_intact(self) -> bool:
        return self.driver.status() is not Status.CLOSED

    async def commit(self) -> None:
        try:
            if self.transaction:
                self.transaction.commit()
        except BaseException as error:
            self.scope.database_errors.record(self.resource, sqlstate(error))
            self.driver.close()
            raise
