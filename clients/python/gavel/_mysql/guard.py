"""The guard sees each call on a connection. A failed statement undoes only itself, unless the server has ended the
transaction.
"""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import TypeVar

from .._branch.admission import admit_statement
from .._branch.barrier import OTHER_LEVEL, Barrier
from .._branch.branch import STRAY_COMMIT, STRAY_ROLLBACK, Branch, fail_without_name
from .._branch.effects import Effects
from .._branch.helpers import Helper, get_borrower
from .._errors import Error, log, sqlstate
from .._scope import Scope
from .._tasks import run_blocking, run_in_thread
from . import branch_sql as sql
from .bulk import BulkInserts
from .driver import MysqlDriver, get_error_number
from .ordinary import DelegateTransaction
from .text import (
    BEGIN,
    END,
    NEXT_MODE,
    PASSES_COUNT,
    READS_COUNT,
    READS_DIAGNOSTICS,
    ROLLBACK_TO,
    SESSION_MODE,
    SET,
    fill_text,
    find_effect,
    is_plain,
    split_text,
    strip_text,
)
from .variables import Variables

T = TypeVar("T")

# How long a cancel request may take, in seconds.
_CANCEL_LIMIT = 5.0
# The program may own the connection, so a retry needs the session to survive.
_KILL_STATEMENT = sql.KILL_SESSION.replace("KILL CONNECTION", "KILL QUERY")
_IMPLICIT_COMMIT = (
    "the block has sent a statement that commits implicitly (such as BEGIN, CREATE, TRUNCATE or LOCK TABLES): run it "
    "outside the transaction"
)
_HIDDEN_DEADLOCK = (
    "the server has ended the branch, probably for a deadlock whose error was caught, as by a procedure's handler"
)
_DROPPED_STREAM = (
    "another statement on the connection has discarded the rest of a streamed result: fetch all rows first, or open "
    "the stream on another connection before the block"
)
_REPLACED_COUNT = (
    "gavel's check before the first CALL would replace ROW_COUNT() and FOUND_ROWS(): save the value with SET, and "
    "pass the variable"
)
_OTHER_STATEMENT = (
    "ROW_COUNT(), FOUND_ROWS() or the warnings would describe a statement of another session, because all sessions "
    "share one connection: read them before another session uses this database"
)
_LATE_MODE = "MySQL and MariaDB reject SET TRANSACTION within a transaction: use gavel's options"


class Guard(Branch):
    driver: MysqlDriver
    #: Returns the effects of a result of `strip_text`. The creator of the branch sets it.
    scan_code: Callable[[str], Effects]

    def __init__(self, scope: Scope, resource: str, driver: MysqlDriver) -> None:
        self.resource, self.driver = resource, driver
        self.barrier: Barrier | None = None
        self.has_begun = False
        #: The server would not reject an implicit commit, and the branch can only commit alone.
        self.is_unnamed = False
        #: It is set if the branch needs no XA. The server would not reject an implicit commit.
        self.delegate: DelegateTransaction | None = None
        #: An error explains why the server no longer has the transaction.
        self.may_be_rolled_back = False
        #: With NO_BACKSLASH_ESCAPES, a text may have hidden a COMMIT.
        self.may_have_committed = False
        #: Each use of the connection holds it.
        self.call_mutex = threading.RLock()
        #: They run before each statement of the program.
        self.statement_hooks: dict[object, Callable[[], None]] = {}
        self.bulk = BulkInserts(driver)
        self._variables = Variables()
        # The session that has sent the last statement. None stands for the block's other code.
        self._last_session: Helper | None = None
        self._last_statements: list[str] = []
        self._has_called = False
        # With XA, the result of _count_ends before the first stored program.
        self._end_counts: list[str] = []
        self._cancel_mutex = threading.Lock()
        self._cancel: Future[None] | None = None
        self._started = 0
        self._running: int | None = None
        super().__init__(scope, driver.key)

    def is_unchecked(self) -> bool:
        """Reports whether the branch must behave as the framework's own transaction."""
        return self.delegate is not None and self.scope.follows_framework and not self.barrier

    def may_keep_changes(self) -> bool:
        return bool(self.delegate and self.delegate.may_have_committed and self.is_unchecked())

    def run_text(self, send: Callable[[], T], text: str) -> T:
        """Sends statements of the program."""
        if not (self.scope.helpers or self._last_session):
            return self._run_admitted(send, text)
        with run_blocking(admit_statement(self, get_borrower(self), text, is_within_driver=True)):
            return self._run_admitted(send, text)

    def find_effects(self, text: str) -> Effects:
        return self.scan_code(strip_text(text, bool(self.driver.is_mariadb())))

    def check_session(self, session: Helper | None, text: str) -> None:
        statements = split_text(text, self.driver.is_mariadb())
        previous, self._last_session = self._last_session, session
        if previous is not session and self._reads_last_statement(text):
            raise self.fail(_OTHER_STATEMENT)
        if changed := self._variables.admit(session, statements, self._read_value):
            raise self.fail(
                f"another session has changed {changed} while this session was open, and all sessions share one "
                "connection: restore the value before that session ends, or set it again in this session"
            )

    def _reads_last_statement(self, text: str) -> bool:
        first = strip_text(text, bool(self.driver.is_mariadb())).partition(";")[0]
        return bool(READS_COUNT.search(first) or READS_DIAGNOSTICS.search(first))

    def _read_value(self, expression: str) -> str:
        with self.call_mutex:
            self.discard_results()
            return self.continue_text(lambda: self.driver.run(f"SELECT HEX(QUOTE({expression}))"))[0]

    def _run_admitted(self, send: Callable[[], T], text: str) -> T:
        with self.call_mutex:
            for hook in list(self.statement_hooks.values()):
                hook()
            self.scope.check()
            if not self.has_begun:
                raise self.scope.refuse("a statement came before the end of the join")
            is_checked = not self.is_unchecked()
            statements = split_text(text, self.driver.is_mariadb())
            effect = find_effect(statements)
            try:
                if is_checked:
                    self._admit_text(text, statements, effect)
            except Error:
                self.scope.has_refused_work = True
                raise
            self._last_statements = statements
            if self.barrier:
                run_blocking(self.barrier.wait())
            self._end_stream()
            if self.bulk.needs_override:
                self.continue_text(lambda: self.bulk.override(statements))
            if is_checked:
                self._watch_programs(statements, effect)
            if self.bulk.record(statements):
                self.continue_text(lambda: self.bulk.guard(statements, effect))
            if self.delegate:
                self.delegate.record_text(text, effect)
            return self.continue_text(send)

    def _watch_programs(self, statements: list[str], effect: int) -> None:
        """Runs the checks around stored programs that are due before the statements."""
        delegate = self.delegate
        self._has_called |= effect == sql.CALLS
        if not delegate:
            if effect == sql.CALLS and not self._end_counts:
                self._end_counts = self._count_ends()
        elif effect >= sql.HIDES:
            if not (delegate.counts or delegate.may_have_committed or READS_COUNT.search(statements[0])):
                self.continue_text(delegate.watch_calls)
        elif delegate.counts:
            first = statements[0] if statements else ""
            if not (READS_DIAGNOSTICS.search(first) or delegate.needs_found_rows(first)):
                self.continue_text(delegate.check_calls)
        if delegate and delegate.may_have_committed and self.driver.is_autocommit():  # Each statement would commit.
            self.scope.note_hazard(self.resource, "a switch to autocommit, as by a procedure,")
            self.scope.check()

    def continue_text(self, send: Callable[[], T]) -> T:
        """Makes a call that reads results. It also runs after the transaction has failed."""
        with self.call_mutex:
            try:
                with self.barrier.count_statement() if self.barrier else contextlib.nullcontext():
                    result = self.watch_call(lambda: self.driver.call_unguarded(send))
                if self.delegate:
                    self.delegate.record_success()
                return result
            except UnicodeEncodeError:  # Nothing was sent.
                raise
            except BaseException as error:
                self._check_failure(error)
                raise

    def watch_call(self, send: Callable[[], T]) -> T:
        """Makes a call that the watchdog sees."""
        with self.call_mutex:
            if self.has_begun and self.driver.has_lost_session():
                self.driver.close()  # The call fails, instead of running outside the branch.
            try:
                self._running = self._started = self._started + 1
                return send()
            finally:
                with self._cancel_mutex:
                    self._running = None
                if self._cancel:  # The request must not hit a later statement.
                    self._cancel.result()

    def may_have_results(self) -> bool:
        """Reports whether another statement could discard results that the program has yet to read."""
        statements = self._last_statements
        has_one_result = len(statements) <= 1 and all(is_plain(text) or SET.match(text) for text in statements)
        return self.driver.session.is_streaming or not has_one_result

    def discard_results(self) -> None:
        """Raises the error of a statement whose result the program has not read."""
        if self.may_have_results() or self.may_have_committed:
            self._last_statements = []
            self._end_stream()
            self.continue_text(lambda: self.driver.run("DO 0"))

    def _end_stream(self) -> None:
        """All sessions of a block share the connection, so one session's statement can end another's stream."""

        def fail() -> Error:
            return self.fail(_DROPPED_STREAM) if self.scope.open else self.scope.late_error()

        if self.driver.session.is_streaming:
            self.driver.session.is_streaming = False
            self.continue_text(lambda: self.driver.drop_stream(fail))

    def check_procedures(self) -> None:
        """A procedure's handler can swallow the refusal of its transaction or DDL, and then its work is missing."""
        if self._end_counts and self._count_ends() != self._end_counts:
            raise self.fail("a procedure has tried DDL, or to begin or end a transaction: call it outside the block")

    def _count_ends(self) -> list[str]:
        return self.continue_text(lambda: self.driver.run(sql.COUNT_ENDS))

    def fail(self, why: str, cause: BaseException | None = None) -> Error:
        return self.scope.fail(why, resource=self.resource, cause=cause)

    def fail_by_bulk_insert(self) -> Error:
        return self.fail(f"{sql.BULK_UNDONE}; the error was: {self.bulk.cause}", self.bulk.cause)

    def record_error(self, error: BaseException) -> None:
        if self.delegate:
            self.delegate.record_error(error)
        if isinstance(error, Exception) and not self.scope.has_failed():
            self.scope.database_errors.record(self.resource, sqlstate(error))

    def check_rollback_only(self, error: BaseException) -> None:
        """MariaDB has one error number for an implicit commit, and for any statement after a deadlock."""
        if get_error_number(error) != sql.WRONG_XA_STATE or self.scope.has_failed() or self.delegate:
            return
        try:
            self.watch_call(lambda: self.driver.run(sql.SET_GUARD))  # Only an active branch accepts a savepoint.
        except BaseException as failure:
            if get_error_number(failure) != sql.WRONG_XA_STATE:
                self.fail(str(error), error)
                self.driver.close()
                raise
            vars(error)["sqlstate"] = "40001"
            self.record_error(error)
            self.fail(_HIDDEN_DEADLOCK, error)

    def record_hidden_error(self, error: BaseException | None) -> None:
        pass

    def check_finished(self) -> None:
        if self._running:
            self.fail("a statement was still running at the end of the block")
        if self.scope.has_failed():
            raise self.scope.error()

    def running_statement(self) -> int | None:
        return self._running

    def cancel(self, statement: int) -> None:
        with self._cancel_mutex:
            if not self.is_ending and self._running == statement and (not self._cancel or self._cancel.done()):
                self._cancel = run_in_thread(self._send_cancel)

    def _send_cancel(self) -> None:
        """A lock wait would outlast a closed connection, and keep the branch's rows."""
        try:
            server = self.driver.server
            kill = fill_text(_KILL_STATEMENT, server.id, server.session, server.run_mark)
            run_in_thread(self.driver.run_separately, kill).result(_CANCEL_LIMIT)
        except Exception as error:
            log.warning("a statement at %s was not cancelled, so its rows may stay locked: %r", self.resource, error)
            self.driver.disconnect()

    def _admit_text(self, text: str, statements: list[str], effect: int) -> None:
        if effect == sql.XA:
            raise self.fail("the block has sent an XA statement, but only its end may end the transaction")
        if effect == sql.ENDS:
            if end := next(filter(END.match, statements), None):
                raise self.fail(STRAY_COMMIT if end[0] in "Cc" else STRAY_ROLLBACK)
            if self.delegate or any(map(BEGIN.match, statements)):
                raise self.fail(_IMPLICIT_COMMIT)
        if effect > sql.PLAIN:
            if any(map(SESSION_MODE.match, statements)):  # Without the branch, it could apply to this transaction.
                raise self.fail(_LATE_MODE)
            if self.delegate and self.barrier and any(map(NEXT_MODE.match, statements)):  # The server would accept it.
                raise self.fail(OTHER_LEVEL)
            if self.is_unnamed:
                raise fail_without_name(self.scope, "run a statement that might commit")
        if statements and not self._has_called and PASSES_COUNT.match(statements[0]):
            raise self.fail(_REPLACED_COUNT)
        self.may_have_committed |= self.is_unnamed and ";" in text and "\\" in text

    def _check_failure(self, error: BaseException) -> None:
        """Fails the transaction unless it is still whole. Raises the transaction's error if that says more."""
        scope, number = self.scope, get_error_number(error)
        was_rolled_back, self.may_be_rolled_back = self.may_be_rolled_back, True
        self.check_rollback_only(error)
        if number == sql.WRONG_XA_STATE and not self.delegate:
            self.fail(_IMPLICIT_COMMIT, error)
        elif number == sql.IN_TRANSACTION and not self.is_unchecked():
            self.fail(OTHER_LEVEL if self.barrier else _LATE_MODE, error)
        had_failed, scope.last_sqlstate = scope.has_failed(), sqlstate(error)
        self.record_error(error)
        if number and not had_failed and (self.is_unchecked() or self._has_survived(number)):
            self.may_be_rolled_back = was_rolled_back
            self.watch_call(lambda: self.bulk.check(error, self._has_called))
            if self.bulk.cause and not self.is_unchecked():
                self.fail_by_bulk_insert()
            else:
                scope.database_errors.record_success(self.resource)
            return
        failure = self.fail(str(error) or repr(error), error)
        if not number:
            self.driver.close()
        if had_failed and isinstance(error, Exception):
            raise failure from error

    def _has_survived(self, number: int) -> bool:
        # After a failed ROLLBACK TO, the work that the program wants undone would commit.
        if number in sql.FATAL or any(map(ROLLBACK_TO.match, self._last_statements)):
            return False
        # Until a statement has used a table, CHECK_IDLE would find no transaction. CHECK_GUARD follows in any case.
        if self.delegate and number not in sql.CONFLICTS:
            return True
        try:
            if self.delegate:
                self.watch_call(self.delegate.check_calls)
            return self.is_enclosed or not self.watch_call(
                lambda: self.driver.try_run(sql.CHECK_IDLE, sql.IN_TRANSACTION)
            )
        except BaseException as error:
            self.driver.close()
            if isinstance(error, Exception):
                return False
            raise
