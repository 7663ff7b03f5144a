"""The work of a transaction on one connection, from its start to its end."""

from __future__ import annotations

import enum
import time
import uuid
from collections.abc import Callable, Mapping
from typing import Any, TypeVar

from .._branch.barrier import Barrier
from .._branch.driver import Status
from .._branch.enlistment import Enlistment
from .._branch.watchdog import GRACE, watchdog
from .._errors import log
from .._scope import Scope
from .._tasks import run_in_thread
from .._transport.responses import seconds
from . import branch_sql as sql
from .driver import MysqlDriver, get_error_number
from .guard import Guard
from .ordinary import DelegateTransaction, UnguardedBranch
from .server import CheckError
from .transactions import UnnamedTransaction, XaTransaction

T = TypeVar("T")

# The statements of functions and triggers count too.
_COUNT_WRITES = "SHOW SESSION STATUS WHERE Variable_name RLIKE '^Com_(insert|update|delete|replace|load)'"
_LOST_GUARD = "the server has rolled the transaction back, for a caught deadlock or a procedure's ROLLBACK"

_READ_ONLY = "the server became read-only before the COMMIT"


class _State(enum.Enum):
    """The state is UNKNOWN during each transition. The connection is closed unless it ends CLEAN.

    CLEAN ── begin ──▶ OPEN ── prepare ──▶ ATTACHED ── start_commit ──▶ COMMITTING
      ▲─────────────────┴─────────────────────┴─────────────────────────────┘
    """

    CLEAN = enum.auto()
    OPEN = enum.auto()
    ATTACHED = enum.auto()
    COMMITTING = enum.auto()
    UNKNOWN = enum.auto()


class MysqlBranch(Guard):
    needs_name = True
    _transaction: XaTransaction | UnnamedTransaction

    def __init__(self, scope: Scope, resource: str, driver: MysqlDriver) -> None:
        if scope.asynchronous:
            raise TypeError("a connection to MySQL or MariaDB would block the event loop: use `with` in a thread")
        if scope.locks:
            raise TypeError("MySQL and MariaDB cannot check the token of a lock: lock a row in the transaction")
        self._state = _State.CLEAN
        self._xa: XaTransaction | None = None
        self._joined_at = self._prepared_at = time.monotonic()
        self._evidence: dict[str, Any] = {}
        self._earlier = scope.claims.get(id(driver.key))
        super().__init__(scope, resource, driver)
        scope.blocks_greenlets |= driver.blocks_greenlets()
        watchdog.add(self)

    def may_delegate(self) -> bool:
        def inspect() -> bool:
            self._state = _State.UNKNOWN
            result, self._state = self.driver.may_delegate(), _State.CLEAN
            return result

        return not self.is_enclosed and self.run_internal(inspect)

    async def adopt(self, enlistment: Enlistment) -> None:
        earlier, driver, self._enlistment = self._earlier, self.driver, enlistment
        driver.record_socket()  # After a reconnect, LOCK finds another session.
        if isinstance(earlier, UnguardedBranch) and earlier.transaction:
            self._transaction = self.delegate = earlier.transaction
            self._state, self._last_statements = _State.OPEN, list(earlier.last_statements)
            self.bulk = earlier.bulk
            self.is_delegate = self.has_begun = True

    async def begin(self, enlistment: Enlistment, barriers: list[Barrier]) -> None:
        scope, driver, self._enlistment = self.scope, self.driver, enlistment
        driver.session.is_streaming = False
        if not self.is_enclosed:
            self._transaction = self._create_transaction()
            if not self.run_internal(self._try_start):
                raise ValueError(
                    f"the connection for {self.resource} has an open transaction, but at MySQL and MariaDB it must "
                    "join before the first statement: commit or roll back before the block"
                )
            driver.session.may_have_transaction = False
            driver.record_socket()  # Until the start, the library may reconnect.
            if scope.is_isolated:
                self.barrier = Barrier(scope, self.resource, enlistment, driver, barriers)
        self.has_begun = True
        if self.delegate and scope.id:
            await self.promote()

    def _create_transaction(self) -> XaTransaction | UnnamedTransaction:
        scope, driver = self.scope, self.driver
        if self.is_delegate:
            self.delegate = DelegateTransaction(driver)
            return self.delegate
        if driver.session.next_modes:
            raise ValueError("a SET TRANSACTION before the join would be lost: use gavel's options")
        if name := f"{uuid.uuid4()}.test" if scope.is_test_mode else self._enlistment.name:
            self._xa = XaTransaction(driver, scope, self._enlistment, name)
        self.is_unnamed = not name
        return self._xa or UnnamedTransaction(driver)

    def _try_start(self) -> bool:
        """Reports False if the program has an open transaction, which is neither committed nor rolled back."""
        level = self._enlistment.isolation
        modes = ([f"ISOLATION LEVEL {level}"] if level else []) + (["READ ONLY"] if self._enlistment.read_only else [])
        self._state = _State.UNKNOWN
        try:
            self.driver.save_last_values()
            self._transaction.check_server()
            self._transaction.start(modes, self.bulk)
        except Exception as error:
            if get_error_number(error) not in (sql.IN_TRANSACTION, sql.OUTSIDE_XA, sql.WRONG_XA_STATE):
                raise
            self._clean_up()
            return False
        self._state = _State.OPEN
        return True

    def run_internal(self, send: Callable[[], T]) -> T:
        """Makes a call of this package. Its error makes the transaction fail."""
        with self.call_mutex:
            if self.scope.has_failed():
                raise self.scope.error()
            try:
                return self.watch_call(send)
            except BaseException as error:
                if self._state is _State.OPEN:
                    self.check_rollback_only(error)
                had_failed = self.scope.has_failed()
                self.record_error(error)
                if not (get_error_number(error) or isinstance(error, CheckError)):
                    self._state = _State.UNKNOWN
                failure = self.fail(str(error) or repr(error), error)
                if isinstance(error, Exception if had_failed else CheckError):
                    raise failure from error
                raise

    async def promote(self) -> None:
        """A busy connection gets its lock only before the prepare."""
        if self._state is not _State.OPEN or self.running_statement() or self.may_have_results():
            return
        if delegate := self.delegate:
            self.run_internal(lambda: delegate.lock(self.scope, self._enlistment))
        elif self._xa:
            self.run_internal(self._xa.lock)

    async def execute(self, statement: str) -> None:
        self.run_internal(lambda: self.driver.run(statement))

    async def publish(self, statement: str) -> None:
        raise self.fail("MySQL and MariaDB have no outbox: publish at a PostgreSQL resource of the same transaction")

    def describe_session(self) -> dict[str, str] | None:
        if self._state is not _State.OPEN:
            return None
        age = seconds(time.monotonic() - self._joined_at)
        return {"resource": self.resource, "session": self.driver.server.session, "age": age}

    def needs_two_phases(self) -> bool:
        return self.has_begun and not (self._enlistment.read_only or self.driver.server.can_commit_in_one_phase)

    async def finish_work(self) -> None:
        if self.is_enclosed or self.is_unchecked():
            return
        self.discard_results()
        if self.bulk.cause:
            raise self.fail_by_bulk_insert()
        if self.delegate:
            self._finish_delegate(self.delegate)
            return
        self.check_procedures()
        if self.scope.is_test_mode or self._enlistment.read_only:
            self.run_internal(self.driver.refresh_server)
        if not self.scope.id or self._enlistment.read_only:
            self.run_internal(self._transaction.end)

    def _finish_delegate(self, delegate: DelegateTransaction) -> None:
        if not self.run_internal(delegate.try_end):
            self._check_hidden_commit()
            raise self.scope.fail(_LOST_GUARD, resource=self.resource, sqlstate="40001", retryable=True)

    def _check_hidden_commit(self) -> None:
        """Records a hazard unless none of the work of an ordinary transaction can have committed."""
        delegate = self.delegate
        if not delegate or self.is_unchecked():
            return
        try:
            if self.watch_call(delegate.is_uncommitted):
                return
        except Exception as error:
            if not (delegate.may_have_committed or delegate.counts):  # A lost session has rolled the work back.
                log.debug("the guard at %s could not be checked: %r", self.resource, error)
                return
            log.warning("the transaction at %s could not be checked for a hidden commit: %r", self.resource, error)
        self.scope.note_hazard(self.resource, "a commit in the block, or a failure that gavel cannot tell from one,")

    async def check_constraints(self) -> None:
        """No constraint is deferred."""

    async def prepare(self, *, should_pause: bool) -> dict[str, Any]:
        if self._enlistment.read_only:
            return {"branch": self._enlistment.number, "vote": "VOTE_READ_ONLY"}
        # The row can wait for a backup that waits for this branch. The answer to that wait must not cancel XA PREPARE,
        # so the watchdog sees two calls.
        self.is_preparing = True
        if delegate := self.delegate:
            self._evidence = self.run_internal(lambda: delegate.insert_row(self.scope, self._enlistment))
            return {}
        evidence = self.run_internal(self._insert_row)
        self.run_internal(self._prepare_xa)
        return {"branch": self._enlistment.number, "vote": "VOTE_YES", "evidence": evidence}

    def _insert_row(self) -> dict[str, Any]:
        assert self._xa
        self._xa.lock()
        return self._xa.insert_row()

    def _prepare_xa(self) -> None:
        assert self._xa
        self._xa.end()
        # After an error the branch may be prepared. Without a vote, the coordinator rolls it back.
        self._state, self._prepared_at = _State.UNKNOWN, time.monotonic()
        self._xa.run("PREPARE")
        if self.driver.server.detaches:
            self._clean_up()
        elif self._enlistment.description.get("mayStayAttached"):
            self._state = _State.ATTACHED
        else:  # No other session can finish the branch while this session exists.
            self.driver.close()

    async def commit(self) -> None:
        self.check_finished()
        self.is_ending, self._state = True, _State.UNKNOWN
        try:
            self.driver.save_last_values()
            self.watch_call(self._transaction.commit)
        except Exception as error:
            self.record_error(error)
            raise
        self._state = _State.CLEAN

    def insert_marker(self, grant: Mapping[str, Any]) -> None:
        delegate, self._prepared_at = self.delegate, time.monotonic()
        assert delegate
        self.run_internal(lambda: delegate.insert_marker(self.scope.id, grant))

    async def commit_marker(self) -> dict[str, Any]:
        return await self.scope.call(self._commit_marker)

    def _commit_marker(self) -> dict[str, Any]:
        """The watchdog does not see the COMMIT. A backup can block it, and only its reply keeps the outcome known."""
        assert self.delegate and self.delegate.name
        vote = {"branch": self._enlistment.number, "vote": "VOTE_COMMITTED", "evidence": self._evidence}
        with self.call_mutex:
            self.is_ending, self._state = True, _State.UNKNOWN
            try:
                if not self.delegate.try_commit_marker():
                    vote = {"branch": vote["branch"], "vote": "VOTE_NO", "reason": _READ_ONLY, "sqlstate": "40001"}
                self.watch_call(self.delegate.name.unlock)  # After a reconnect, COMMIT succeeds without the work.
            except Exception as error:
                log.warning("the commit at %s is unconfirmed, so its marker decides: %r", self.resource, error)
                self.driver.close()
                return {**vote, "vote": "VOTE_UNKNOWN"}
            # The adapter may have seen the session with its marker, and its KILL would hit the connection's next user.
            if time.monotonic() - self._prepared_at < sql.LATE_COMMIT_MILLIS / 1000:
                self._state = _State.CLEAN
        return vote

    def is_attached(self) -> bool:
        return self._state is _State.ATTACHED

    def start_commit(self) -> None:
        assert self._xa
        self.is_ending, self._state = True, _State.UNKNOWN
        try:
            self.watch_call(self._xa.send_commit)
        except Exception as error:
            log.warning("the commit at %s could not be sent, so the coordinator commits: %r", self.resource, error)
        else:
            self._state = _State.COMMITTING

    def finish_attached(self, commits: bool | None) -> bool:
        return self._finish_attached(commits, max(self.scope.deadline - time.monotonic(), 0) + GRACE)

    def _finish_attached(self, commits: bool | None, timeout: float | None) -> bool:
        xa, self.is_ending, has_ended = self._xa, True, False
        assert xa
        if commits and self.is_attached():
            self.start_commit()
        if self._state is _State.COMMITTING:
            # The watchdog does not see this wait. A backup can block the commit, and a disconnect would detach it.
            if not self.driver.await_reply(timeout):
                return False
            has_ended = self._clean_up(self.driver.receive)
        elif commits is False:
            has_ended = self._clean_up(lambda: xa.run("ROLLBACK"))
        # The adapter may have seen the user lock, and its KILL would hit the connection's next user.
        limit = sql.LATE_COMMIT_MILLIS if commits else sql.LATE_ROLLBACK_MILLIS
        if not has_ended or time.monotonic() - self._prepared_at >= limit / 1000:
            self._state = _State.UNKNOWN
            self.driver.close()
        return has_ended

    def hold_attached(self, await_decision: Callable[[], bool | None]) -> None:
        def hold() -> None:
            try:
                self._finish_attached(await_decision(), None)
            finally:
                watchdog.remove(self)
                self.driver.close()

        self.driver.session.is_closed = True
        self.driver.session.holder = run_in_thread(hold)
        self.release()

    async def end(self, committed: bool = False) -> None:
        with self.call_mutex:
            if self.is_held() and self._state is _State.COMMITTING:
                self.hold_attached(lambda: True)
            if not self.is_held():
                return
            try:
                if self.is_attached():
                    self.finish_attached(None if self.scope.may_have_committed else False)
                elif self._state is _State.OPEN and self.driver.status() is not Status.CLOSED:
                    self._roll_back()
                elif self.delegate and self._state is not _State.CLEAN and not self.is_ending:
                    self.driver.close()  # After an interrupt, the next reply could belong to an earlier statement.
                    self._check_hidden_commit()
                if self.bulk.is_overridden and self._state is _State.CLEAN:
                    self._clean_up(self.bulk.restore)
                if self.delegate and self._state is _State.CLEAN:
                    self._clean_up(self.delegate.restore_session)
            finally:
                if self._state is not _State.CLEAN:
                    self.driver.close()
                watchdog.remove(self)
                self.release()

    def _roll_back(self) -> None:
        def send() -> None:
            was_open = self._transaction.roll_back()
            if not was_open and (self.may_have_committed or not self.may_be_rolled_back):
                self.scope.note_hazard(self.resource)
            # Another transaction may be open, or CHECK_IDLE may have set the level of the next transaction.
            if not was_open or self.may_be_rolled_back:
                self.driver.run(sql.ROLLBACK)

        try:
            self.discard_results()
        except Exception as error:
            log.debug("an unread statement at %s has failed before the rollback: %r", self.resource, error)
        self.is_ending = True
        self._check_hidden_commit()
        self._clean_up(self._roll_back_delegate if self.delegate else send)

    def _roll_back_delegate(self) -> None:
        self.driver.run(sql.ROLLBACK)

    def _clean_up(self, end: Callable[[], None] = lambda: None) -> bool:
        """Runs the last step of the server's transaction, and resets the session. Reports whether that succeeded."""
        self._state = _State.UNKNOWN
        try:
            self.watch_call(end)
            if self._xa:
                self.watch_call(self._xa.unlock)
        except Exception as error:
            log.warning("the session at %s could not be reset, so its connection is closed: %r", self.resource, error)
            self.driver.close()
            return False
        self._state = _State.CLEAN
        return True


class WriteDetector:
    """The first result has no meaning, because the counts include the session's earlier transactions."""

    def __init__(self, branch: MysqlBranch) -> None:
        self._branch = branch
        self._counts: list[str] = []

    async def poll(self) -> bool:
        with await self._branch.connection_mutex.acquire():
            return self._poll_alone()

    def _poll_alone(self) -> bool:
        branch, before = self._branch, self._counts
        self.stop()
        if not branch.scope.open or branch.scope.has_failed() or branch.may_have_results():
            return True
        try:
            self._counts = branch.run_internal(lambda: branch.driver.run(_COUNT_WRITES))
        except Exception as error:
            branch.fail(f"its writes could not be counted: {error}", error)
            return True
        return self._counts != before

    def postpone(self, before_statement: Callable[[], None]) -> bool:
        """A poll replaces FOUND_ROWS(), ROW_COUNT() and the warnings."""
        self._branch.statement_hooks[self] = before_statement
        return True

    def stop(self) -> None:
        self._branch.statement_hooks.pop(self, None)
