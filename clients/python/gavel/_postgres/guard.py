"""The guard sees each statement on a connection that has joined. It refuses those that must not be sent, notices when
one ends the branch, and lets the watchdog cancel one that waits.
"""

from __future__ import annotations

import abc
import enum
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from contextvars import ContextVar
from functools import partial
from typing import Protocol, TypeVar

from .._branch.admission import admit_statement
from .._branch.barrier import Barrier
from .._branch.branch import STRAY_COMMIT, STRAY_ROLLBACK, Branch
from .._branch.driver import ENDED, Status, unjoined_checks
from .._branch.helpers import get_borrower
from .._errors import Error, log, sqlstate
from .._scope import Scope, find_claim
from .._tasks import run_in_thread
from .branch_sql import STATE_STRAY_COMMIT
from .cleanup import Cleanup
from .driver import PostgresDriver
from .effects import may_need_cleanup
from .opening import Lead, Opening
from .ordinary import INTERRUPTED, WRITE_TAG, UnguardedBranch, is_interruption, record_database_error

T = TypeVar("T")
Send = Callable[[], Awaitable[T]]

# How long a cancel request may take, in seconds.
_CANCEL_LIMIT = 5.0

# The guard whose own statements the current code sends.
_sender: ContextVar[Guard | None] = ContextVar("gavel_sender", default=None)


class Settings(Protocol):
    """What a branch needs of `LocalSettings`."""

    async def run(self, send: Send[T], lead: Callable[[], Lead] | None) -> T: ...

    async def run_as_outer(self, send: Send[T]) -> T: ...

    async def apply_latest(self) -> None: ...

    async def end_branch(self, *, committed: bool) -> None: ...


#: The settings of the connections of rollback fixtures, by the id of the connection.
fixture_settings: dict[int, Settings] = {}


def is_stray_commit(error: BaseException) -> bool:
    """Reports whether an error is that of the guard's cursor. Its SQLSTATE has other causes too."""
    return sqlstate(error) == STATE_STRAY_COMMIT and "gavel.only_gavel_may_commit" in str(error)


class Kind(enum.Enum):
    """What a call of the library is for."""

    STATEMENT = enum.auto()
    COMMIT = enum.auto()
    ROLLBACK = enum.auto()
    #: It completes an earlier call, so it is also sent after the transaction has failed.
    CLEANUP = enum.auto()


async def intercept(
    connection: object,
    send: Send[T],
    kind: Kind = Kind.STATEMENT,
    *,
    lead: Callable[[], Lead] | None = Lead,
    read_tag: Callable[[T], str | None] = lambda _: None,
    is_work: bool = True,
    query: object = None,
) -> T:
    """Makes a call of a library under the guard of its connection, if there is one.

    `lead` reads the call's text, and is None if the call has none. `read_tag` reads the command tag of its result.
    A call that is not work is allowed on a connection that has not joined. `query` is the call's unparsed text.
    """
    sender = _sender.get()
    if sender is not None and sender.target is connection and sender.is_held():
        return await send()
    guard = find_claim(connection)
    if isinstance(guard, UnguardedBranch):
        with guard.mutex:
            text = lead() if lead else None
            if kind is Kind.STATEMENT and guard.admit(text):
                guard.running_calls += 1
                try:
                    result = await send()
                except BaseException as error:
                    guard.record_failure(text, error)
                    raise
                finally:
                    guard.running_calls -= 1
                guard.record_success(text, read_tag(result))
                return result
            await guard.adopt()
        scope, guard = guard.scope, find_claim(connection)
        if not isinstance(guard, Guard):
            raise scope.late_error()
    if not isinstance(guard, Guard):
        if is_work and kind is Kind.STATEMENT and connection in unjoined_checks:
            unjoined_checks[connection](connection)
        if fixture_settings and _uses_settings(kind, lead) and (settings := fixture_settings.get(id(connection))):
            return await settings.run(send, lead)
        return await send()
    return await guard.run(send, kind, lead, read_tag, query)


def _uses_settings(kind: Kind, lead: Callable[[], Lead] | None) -> bool:
    """The end of a savepoint is a cleanup with a text."""
    return kind is Kind.STATEMENT or (kind is Kind.CLEANUP and lead is not None)


def note_hidden_reads(connection: object) -> None:
    """Records that the library will fetch results on a connection without its guard."""
    guard = find_claim(connection)
    if isinstance(guard, Guard) and guard.barrier:
        guard.barrier.note_hidden_reads()


class Guard(Branch):
    """The guard of one connection, for the time of one branch."""

    driver: PostgresDriver
    #: It is set once inner transactions share the connection.
    settings: Settings | None = None

    def __init__(self, scope: Scope, resource: str, driver: PostgresDriver) -> None:
        self.resource = resource
        self.driver = driver
        #: The branch has begun at the database, and is not known to have ended.
        self.is_open = False
        #: The cursor that makes a COMMIT fail is declared. The opening does not end without it.
        self.has_cursor = False
        #: The level is above READ COMMITTED. It is known once the cursor is declared.
        self.keeps_snapshot = False
        #: The cursor may be within a savepoint of the program, and a rollback to that would remove it.
        self.is_nested = False
        #: The branch was adopted within a savepoint, so a rollback to that removes its marker too.
        self.may_lose_marker = False
        #: The branch is adopted, and could not set its guard. A missing marker then proves nothing.
        self.lacks_marker = False
        #: It is set until a call would have taken the snapshot.
        self.opening: Opening | None = None
        #: It is set if the transaction is read committed over databases.
        self.barrier: Barrier | None = None
        #: A statement has changed rows, so the branch is not a reader.
        self.has_written = False
        #: The branch began before its transaction had an id.
        self.is_promoted = False
        #: The session of a promoted branch may lack the tag that deadlock detection needs.
        self.needs_tag = False
        #: It runs once, just before the program's next query. Its statements may take the snapshot.
        self.before_query: Send[None] | None = None
        # A call holds it while it changes the opening or the tag. The cursor may be missing, so other calls wait.
        self._setup_mutex = threading.Lock()
        self._mutex = threading.Lock()
        # The thread of each running call.
        self._running: list[int] = []
        self._started = 0
        self._cancel: Future[None] | None = None
        self.cleanup = Cleanup(scope, resource, driver)
        super().__init__(scope, driver.key)

    @abc.abstractmethod
    async def before_opening_text(self, opening: Opening, lead: Lead) -> None:
        """Runs what must come before a text of the opening. Raises if the text would lock after the snapshot."""

    @abc.abstractmethod
    async def after_opening_text(self, opening: Opening, lead: Lead, error: Exception | None) -> None:
        """Runs what must come after such a text. Raises if it has come too late."""

    @abc.abstractmethod
    async def restore_cursor(self) -> None:
        """Declares the cursor again, if a rollback to a savepoint has removed it."""

    @abc.abstractmethod
    async def set_tag(self) -> None:
        """Tags the session of a promoted branch."""

    async def promote(self) -> None:
        """Tags the session with the transaction's new id: now if the connection is free, or else at its next call."""
        with self._mutex:
            self.is_promoted = self.needs_tag = True
            is_free = self.is_open and not self._running
        if is_free:
            await self.run_internal(self._set_missing_tag)

    async def run(
        self,
        send: Send[T],
        kind: Kind,
        lead: Callable[[], Lead] | None,
        read_tag: Callable[[T], str | None],
        query: object,
    ) -> T:
        """Makes a call of the program."""
        needs_turns = self.scope.helpers and self.is_open and not self.connection_mutex.is_own()
        if needs_turns and kind is Kind.STATEMENT and lead and (call := lead()).text:
            session = get_borrower(self)
            with await admit_statement(self, session, call.text, parameters=call.executions, is_within_driver=True):
                return await self._run_admitted(send, kind, lead, read_tag, query)
        return await self._run_admitted(send, kind, lead, read_tag, query)

    async def _run_admitted(
        self,
        send: Send[T],
        kind: Kind,
        lead: Callable[[], Lead] | None,
        read_tag: Callable[[T], str | None],
        query: object,
    ) -> T:
        with self._mutex:
            self._admit_call(kind)
            thread = self._count_start()
        try:
            try:
                if resume := self.scope.resume:
                    await resume()
                if self.barrier and kind is Kind.STATEMENT:
                    await self.barrier.wait()
                if self.needs_tag and kind is Kind.STATEMENT:
                    await self._as_sender(self._set_missing_tag)
                if self.before_query and kind is Kind.STATEMENT and lead and lead().has_query:
                    send = partial(self._run_query_after_hook, send)
                if (self.opening or self.is_nested or self.is_promoted) and lead and kind is not Kind.ROLLBACK:
                    send = partial(self._run_promoted_text if self.is_promoted else self._run_text, send, lead())
                if self.settings and _uses_settings(kind, lead):
                    send = partial(self.settings.run, send, lead)
                elif lead and kind is Kind.STATEMENT and (self.cleanup.clauses or may_need_cleanup(query, lead)):
                    self.cleanup.admit(None, text := lead().text, self.find_effects(text))  # A session may follow.
                if self.barrier:
                    with self.barrier.count_statement():
                        result = await send()
                else:
                    result = await send()
            except BaseException as error:
                self._check_failure(error)
                raise
            if self.driver.status() is Status.OPEN:
                self.scope.database_errors.record_success(self.resource)
            tag = read_tag(result) or ""
            self.has_written = self.has_written or WRITE_TAG.match(tag) is not None
            self.check_open(proven=kind is Kind.ROLLBACK or (tag == "ROLLBACK" and self.driver.trusts_rollback_tag))
            return result
        finally:
            await self._count_end(thread)

    async def run_internal(self, send: Send[T], *, is_ending: bool = False) -> T:
        """Makes a call of this package. The watchdog sees it as any other."""
        with self._mutex:
            if not self.is_ending and self.scope.has_failed():
                raise self.scope.error()
            self.is_ending |= is_ending
            thread = self._count_start()
        try:
            return await self._as_sender(send)
        except Exception as error:
            self.record_error(error)
            raise
        finally:
            await self._count_end(thread)

    def record_error(self, error: BaseException) -> None:
        """Records an error for the failure report, if the database has caused it."""
        record_database_error(self.scope, self.resource, self.driver, error)

    def record_hidden_error(self, error: BaseException | None) -> None:
        """Records the block's error if a call that the guard did not see has failed the branch."""
        if error is not None and self.is_held() and self.driver.status() in (Status.FAILED, Status.CLOSED):
            self.record_error(error)

    def check_open(self, *, proven: bool = False, cause: BaseException | None = None) -> None:
        """Makes the transaction fail if the branch has ended. `proven` says that such an end was a rollback."""
        status = self.driver.status()
        if not self.is_open or status not in ENDED:
            return
        if status is Status.IDLE:
            self.note_end(proven=proven)
        else:
            self.is_open = False
            if not self.scope.has_failed():
                self.scope.database_errors.record(self.resource, sqlstate(cause))
            self.scope.fail(
                f"the connection is closed{f': {cause}' if cause else ''}", resource=self.resource, cause=cause
            )

    def note_end(self, *, proven: bool) -> None:
        """Records that the program has ended the branch."""
        self.is_open = False
        if proven:
            self.scope.fail("a COMMIT or ROLLBACK within the block has ended its work", resource=self.resource)
        else:
            self.scope.note_hazard(self.resource)

    def check_finished(self) -> None:
        """Raises unless the branch is open and the program has no statement under way."""
        with self._mutex:
            if self._running or self.driver.status() is Status.ACTIVE:
                self.scope.fail("a statement was still running at the end of the block", resource=self.resource)
            else:
                self.check_open(proven=self.driver.proves_rollback())
        if self.scope.has_failed():
            raise self.scope.error()

    def is_idle(self) -> bool:
        """Reports whether the branch has its guard, and could run a statement now."""
        with self._mutex:
            has_failed = self.scope.database_errors.is_unrecovered(self.resource)
            return self.has_cursor and not (self._running or has_failed) and self.driver.status() is Status.OPEN

    def running_statement(self) -> int | None:
        """Returns a number that tells the running statement from later ones, or None if none runs."""
        return self._started if self._running or self.driver.is_running_unguarded() else None

    def cancel(self, statement: int) -> None:
        """Starts to cancel a statement, if that still runs."""
        with self._mutex:
            if (
                not self.is_ending
                and self.running_statement() == statement
                and (not self._cancel or self._cancel.done())
            ):
                self._cancel = run_in_thread(self._send_cancel)

    async def wait_until_idle(self) -> None:
        """Waits until no statement of the program runs, and no cancel request can hit a later one."""
        if self._running:
            await self.scope.wait_until(lambda: not any(map(self.can_wait_for, self._running[:])))
        with self._mutex:
            self.is_ending = True
        if self._cancel is not None:
            await self.scope.wait(self._cancel)

    def can_wait_for(self, thread: int) -> bool:
        """Reports whether work that a thread has started can finish while the caller waits.

        In blocking code, unfinished work of the caller's own thread was abandoned by a signal handler's exception.
        """
        return self.scope.asynchronous or thread != threading.get_ident()

    def _admit_call(self, kind: Kind) -> None:
        if not self.scope.open:
            raise self.scope.late_error()
        if not self._running:
            self.check_open(proven=self.driver.proves_rollback())
        if kind is Kind.COMMIT:
            self.scope.has_refused_work = True
            raise self.scope.fail(STRAY_COMMIT, resource=self.resource)
        if kind is Kind.ROLLBACK:
            self.scope.fail(STRAY_ROLLBACK, resource=self.resource)
        elif kind is Kind.STATEMENT:
            if not self.is_open:
                raise self.scope.refuse("a statement came before the end of the join: write `await tx.join(…)`")
            self.scope.check()

    async def _set_missing_tag(self) -> None:
        await self._lock_setup()
        try:
            if self.needs_tag and self.driver.status() is Status.OPEN:
                await self.set_tag()
        finally:
            self._setup_mutex.release()

    async def _run_query_after_hook(self, send: Send[T]) -> T:
        hook, self.before_query = self.before_query, None
        if hook and self.has_cursor and self.driver.status() is Status.OPEN:
            await self._as_sender(hook)
        return await send()

    async def _run_promoted_text(self, send: Send[T], lead: Lead) -> T:
        # A rollback to a savepoint releases a tag that was set after the savepoint.
        self.needs_tag |= lead.may_roll_back
        result = await self._run_text(send, lead)
        if lead.may_roll_back:  # The program may wait at another database next.
            await self._as_sender(self._set_missing_tag)
        return result

    async def _run_text(self, send: Send[T], lead: Lead) -> T:
        # Where the guard is certain, the server decides: the END of a function's BEGIN ATOMIC looks like a commit.
        if self.may_lose_marker and (self.lacks_marker or lead.may_roll_back) and lead.ends_transaction:
            raise self.scope.fail(STRAY_ROLLBACK if lead.may_roll_back else STRAY_COMMIT, resource=self.resource)
        await self._lock_setup()
        try:
            if lead.has_query and self.has_cursor and not (lead.statements or self.keeps_snapshot):
                self.opening = None  # The usual case needs no statement before or after the text.
            if opening := self.opening:
                await self._as_sender(lambda: self.before_opening_text(opening, lead))
                if not (lead.has_query and self.has_cursor):
                    return await self._send_opening(send, opening, lead)
                self.opening = None
        finally:
            self._setup_mutex.release()
        # A query keeps no other call waiting, because it may read its parameters from the same connection.
        if opening:
            return await self._send_opening(send, opening, lead)
        result = await send()
        if self.is_nested and lead.may_roll_back:
            await self._lock_setup()
            try:
                await self._as_sender(self.restore_cursor)
            finally:
                self._setup_mutex.release()
        return result

    async def _send_opening(self, send: Send[T], opening: Opening, lead: Lead) -> T:
        try:
            result = await send()
        except Exception as error:
            await self._as_sender(partial(self.after_opening_text, opening, lead, error))
            raise
        await self._as_sender(partial(self.after_opening_text, opening, lead, None))
        return result

    async def _lock_setup(self) -> None:
        if self._setup_mutex.acquire(blocking=False):
            return
        await self.scope.acquire(self._setup_mutex)
        try:
            self.check_open()  # The previous holder may have ended the branch.
            self.scope.check()
        except BaseException:
            self._setup_mutex.release()
            raise

    def _check_failure(self, error: BaseException) -> None:
        """Draws the conclusions from the error of a call. Raises the transaction's error if that says more."""
        if is_interruption(error):
            self.scope.fail(INTERRUPTED, resource=self.resource)
            return
        self.scope.last_sqlstate = sqlstate(error)
        self.record_error(error)
        tripped = self.is_open and sqlstate(error) == STATE_STRAY_COMMIT and self.driver.status() is Status.IDLE
        if tripped:
            self.scope.fail(STRAY_COMMIT, resource=self.resource, cause=error)
        self.check_open(proven=tripped, cause=error)
        if (tripped or self._cancel is not None) and not isinstance(error, Error):
            raise self.scope.error() from error

    async def _as_sender(self, send: Send[T]) -> T:
        token = _sender.set(self)
        try:
            return await send()
        finally:
            _sender.reset(token)

    def _count_start(self) -> int:
        if not self._running:
            self._started += 1
        self._running.append(threading.get_ident())
        return self._running[-1]

    async def _count_end(self, thread: int) -> None:
        with self._mutex:
            self._running.remove(thread)
        # The library may hand the connection on now, and the request would hit the next user's statement.
        if self._cancel is not None:
            await self.scope.wait(self._cancel)

    def _send_cancel(self) -> None:
        try:
            run_in_thread(self.driver.cancel).result(_CANCEL_LIMIT)
        except Exception as error:
            log.warning(
                "a statement at %s could not be cancelled, so its connection is closed: %r", self.resource, error
            )
            self.driver.disconnect()
