"""Which transaction a statement belongs to, and whether that transaction may go on.

The code of a block has its transaction in a context variable, and so have the tasks that it starts, also after the
block. A transaction claims the connections and sessions that join it. Together the two tell a statement of the open
transaction from one that the code of an ended transaction still sends.
"""

from __future__ import annotations

import asyncio
import contextlib
import copy
import enum
import os
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import Future
from contextvars import ContextVar
from operator import attrgetter
from typing import Any, Protocol, TypeVar, cast

from ._errors import LOCK_LOST_STATES, Aborted, Error, Heuristic, LockLost, Refused, retryable, sqlstate
from ._tasks import bind_context, run_in_thread
from ._threads import keep_thread
from ._transport.coordinators import Coordinators
from ._transport.failures import DatabaseErrors

T = TypeVar("T")

# The SQLSTATE of a cancelled statement.
CANCELLED = "57014"

# In seconds.
_POLL_INTERVAL, _MAX_POLL_INTERVAL = 0.001, 0.02

NOT_OPEN = "the transaction is not open: it has ended, or its block has not begun"
EARLIER_CHANGES = "a retry would lose the changes that were made before the join: make them after it, or pass retries=0"
OUTER_BLOCK = (
    "the connection's transaction belongs to an outer block, which gavel must not commit: join it first, and open that "
    "block inside gavel's; in a test, use gavel.testing"
)

_entered: ContextVar[tuple[Scope, ...]] = ContextVar("gavel_transactions", default=())
# The claims of open transactions, by the id of their targets.
_claims: dict[int, Claim] = {}
#: Each statement of an application needs these two, so they are no Python functions. Unlike `find_claim`, the second
#: does not check the caller.
list_entered, get_claim_by_id = _entered.get, _claims.get


class HeldLock(Protocol):
    """The part of gavel.Lock that a transaction uses."""

    name: str
    token: int
    log: str

    @property
    def lost(self) -> bool: ...


class State(enum.Enum):
    """NEW ─▶ OPEN ─▶ CLOSED ◀─▶ IN_DOUBT ─▶ COMMITTED. A failure is not a state, because any thread can add one."""

    NEW = "new"
    #: The program may send statements.
    OPEN = "open"
    #: The branches are preparing or rolling back, or have rolled back.
    CLOSED = "closed"
    #: The commit was requested or voted for, and no outcome is known.
    IN_DOUBT = "in doubt"
    COMMITTED = "committed"

    def __init__(self, value: str) -> None:
        self.is_open, self.is_committed = value == "open", value == "committed"
        self.may_have_committed = value in ("in doubt", "committed")


class Scope:
    """The state that the parts of one transaction share. Any thread may make it fail."""

    #: It is empty while the coordinator does not know the transaction.
    id = ""
    #: When the timeout is over, by time.monotonic.
    deadline = float("inf")
    state = State.NEW
    # Statements read these, so they call no Python function.
    open = cast(bool, property(attrgetter("state.is_open")))
    may_have_committed = cast(bool, property(attrgetter("state.may_have_committed")))
    committed = cast(bool, property(attrgetter("state.is_committed")))
    #: The block runs again after a conflict, so it must not adopt earlier changes.
    has_retries = False
    #: The transaction is read committed over databases, so each branch has a barrier.
    is_isolated = False
    #: How long a barrier looks for a coordinator that serves, in seconds.
    connect_timeout = 0.0
    committer: Any = None
    is_test_mode = False
    #: Another service has begun the transaction, and decides it.
    is_part = False
    finished_calls = 0
    #: The error code of the last statement that has failed.
    last_sqlstate = ""
    #: Set if some of the work may have committed alone.
    hazard: Heuristic | None = None
    #: Work was refused, so the program's cleanup may be missing at any database. No pool may get its sessions back.
    has_refused_work = False
    #: Django has sent, or tried to send, a statement that may change a session's locks or settings.
    may_have_changed_session = False
    #: The watchdog closes the connection to a silent database.
    has_outage = False
    #: The transaction is open, has no Committer yet, and has not failed.
    is_ordinary = False
    #: A framework has begun the transaction, and it has not needed the coordinator.
    follows_framework = False
    #: For an ordinary transaction in the context: creates its Committer.
    adopt: Callable[[], None] | None = None
    #: A branch's driver blocks all greenlets while it waits.
    blocks_greenlets = False
    can_suspend = False
    #: The task or thread that has entered the block.
    flow: object = None
    #: The open helpers. A Committer sets it, so an ordinary transaction does not pay for the set.
    helpers: set[object]
    #: While an idle transaction is suspended: must run before each statement.
    resume: Callable[[], Awaitable[None]] | None = None

    def __init__(self, coordinators: Coordinators, locks: tuple[HeldLock, ...], asynchronous: bool) -> None:
        self.coordinators = coordinators
        self.locks = locks
        self.asynchronous = asynchronous
        self.created_at = time.monotonic()
        #: Requests to other services and inner blocks that have not ended.
        self.pending_calls: list[str] = []
        self.inner_blocks: list[object] = []
        #: The sessions of SQLAlchemy whose objects the transaction's code has changed.
        self.edited_sessions: set[Any] = set()
        self.database_errors = DatabaseErrors()
        #: The exception that was being handled when the block began. Python chains it to the block's exceptions.
        self.earlier_error = sys.exc_info()[1]
        #: All claims by the id of their targets, also the released ones.
        self.claims: dict[int, Claim] = {}
        # The first one counts. An append is atomic.
        self._failures: list[Aborted] = []

    def __str__(self) -> str:
        return f"transaction {self.id}" if self.id else "the transaction"

    @property
    def owner(self) -> Any:
        """The Committer. Code that needs it adopts an ordinary transaction."""
        if self.adopt:
            self.adopt()
        return self.committer

    def enter(self) -> None:
        self.state = State.OPEN
        _entered.set((*_entered.get(), self))

    def close(self) -> None:
        """Ends the admission of statements. A later state stays."""
        if self.open:
            self.state, self.is_ordinary = State.CLOSED, False

    def refuse_rest_of_block(self) -> None:
        """Puts a transaction that has rolled back into the context again. Later work would otherwise commit alone."""
        _entered.set((*_entered.get(), self))

    def leave(self) -> None:
        # A token could not be reset here: some frameworks enter and leave a block in different contexts.
        entered = _entered.get()
        _entered.set(() if entered == (self,) else tuple(scope for scope in entered if scope is not self))

    def fail(self, why: str, *, resource: str = "", cause: BaseException | None = None, **about: Any) -> Error:
        """Lets the transaction only roll back from now on. Returns the error of its first failure."""
        self.is_ordinary = False
        if not self._failures:
            self._failures.append(self._create_aborted(why, resource, cause, **about))
        return self.error()

    def refuse(self, why: str) -> Error:
        """Fails the transaction for a statement that would run outside of it. Returns the error of that statement."""
        self.has_refused_work = True
        if self.has_failed():
            return self.error()
        self.fail(why)
        return Refused(f"{why}; {self} rolls back", id=self.id, reason="NOT_JOINED")

    def has_caused(self, error: BaseException) -> bool:
        """Reports whether an error may only show that the watchdog has ended a statement of the failed transaction."""
        is_cut = self.has_outage and isinstance(error, Exception)
        return (is_cut or sqlstate(error) == CANCELLED) and self.has_failed()

    def fail_commit(self, error: Exception, resource: str) -> Error:
        """Returns the outcome of a transaction that met an error on its way to the commit."""
        if isinstance(error, (Aborted, Heuristic)) and (error.id or "") == self.id:
            return error
        if self.hazard or self.has_caused(error):
            return self.error()
        # An earlier failure may be a mere consequence: a library rolls back before it raises the error of a flush.
        self._failures.insert(0, self._create_aborted(str(error) or repr(error), resource, error))
        return self.error()

    def _create_aborted(self, why: str, resource: str, cause: BaseException | None, **about: Any) -> Aborted:
        about.setdefault("sqlstate", sqlstate(cause))
        about.setdefault("retryable", cause is not None and retryable(cause))
        if about["sqlstate"] in LOCK_LOST_STATES:
            about["reason"] = "LOCK_LOST"
        about.setdefault("reason", (isinstance(cause, Error) and cause.reason) or "PARTICIPANT_VOTED_NO")
        kind = LockLost if about["reason"] == "LOCK_LOST" else Aborted
        place = f" because of {resource}" if resource else ""
        is_partial = any(claim.may_keep_changes() for claim in list(self.claims.values()))
        effect = "changes before a statement that commits (such as DDL)" if is_partial else "none of its changes"
        error = kind(f"{self} was rolled back{place}: {why}; {effect} remain", id=self.id, resource=resource, **about)
        error.__cause__ = cause
        return error

    def note_hazard(self, resource: str, cause: str = "a COMMIT or ROLLBACK within the block") -> None:
        """Records that a branch has ended in a way that does not prove a rollback."""
        self.hazard = self.hazard or Heuristic(
            f"{cause} has ended its work at {resource}: what was committed there "
            f"remains, and the rest of {self} was rolled back",
            id=self.id, reason="HEURISTIC_OUTCOME", outcome="HEURISTIC_HAZARD",
        )  # fmt: skip
        self.fail(f"{cause} has ended its work", resource=resource)

    def has_failed(self) -> bool:
        """Reports whether the transaction can only roll back. It notices the timeout and a lost lock."""
        if not self._failures and time.monotonic() >= self.deadline:
            self.fail("its timeout is over", reason="TRANSACTION_EXPIRED")
        for lock in self.locks:
            if not self._failures and lock.lost:
                self.fail(f"lock {lock.name!r} is no longer held", reason="LOCK_LOST")
        return bool(self._failures)

    def error(self) -> Error:
        """Returns the error of a failed transaction. It is a copy, because several threads may raise it."""
        first = self.hazard or self._failures[0]
        error = copy.copy(first)
        error.__cause__ = first.__cause__
        return error

    def check(self, *, is_work: bool = True) -> None:
        """Raises unless the program may send a statement. The end of a block is not work."""
        if not self.open:
            raise self.late_error()
        if self.has_failed():
            self.has_refused_work |= is_work
            raise self.error()

    def late_error(self) -> Refused:
        return Refused(
            f"{self} has ended, so a statement of its code was not sent; wait within the block for "
            "the tasks that use its connections, or start independent tasks within gavel.detached()",
            id=self.id, reason="TRANSACTION_ENDED",
        )  # fmt: skip

    async def call(self, function: Callable[..., T], *args: Any) -> T:
        """Makes a blocking call, without blocking an event loop."""
        if self.blocks_greenlets:
            with keep_thread():
                return function(*args)
        return await self.wait(run_in_thread(bind_context(function), *args)) if self.asynchronous else function(*args)

    async def wait(self, future: Future[T]) -> T:
        return await asyncio.wrap_future(future) if self.asynchronous and not future.done() else future.result()

    async def wait_until(self, condition: Callable[[], bool]) -> None:
        """Polls, because an exception from a signal handler could prevent a notification. Such waits are rare."""
        interval = _POLL_INTERVAL
        while not condition():
            if self.asynchronous:
                await asyncio.sleep(interval)
            else:
                time.sleep(interval)
            interval = min(interval * 2, _MAX_POLL_INTERVAL)

    async def acquire(self, mutex: threading.Lock) -> None:
        """Acquires a mutex without blocking an event loop. Raises if the transaction fails first."""

        def try_acquire() -> bool:
            self.check()
            return mutex.acquire(blocking=False)

        if not mutex.acquire(blocking=False):
            await self.wait_until(try_acquire)


class Claim:
    """A transaction's exclusive use of a connection or session."""

    #: The transaction's next claim on the target replaces this claim.
    is_provisional = False

    def __init__(self, scope: Scope, target: object) -> None:
        if not scope.open:
            raise scope.late_error()
        self.scope = scope
        # The reference keeps the id from being used again.
        self.target = target
        holder = _claims.setdefault(id(target), self)
        if holder is not self and holder.scope is scope and holder.is_provisional:
            holder = _claims[id(target)] = self
        if holder is not self and holder.scope is not scope and scope.is_test_mode:
            raise ValueError(
                "transactions that overlap cannot share the connection of a rollback fixture: let this test commit, "
                "with gavel.testing.local_commits"
            )
        if holder is not self:
            raise ValueError(
                f"the connection has joined transaction {holder.scope.id or '(plain)'} already: use one connection for "
                "each resource and transaction, and join a session with several binds by "
                "tx.join(name, session, bind=engine)"
            )
        scope.claims[id(target)] = self

    def is_held(self) -> bool:
        return _claims.get(id(self.target)) is self

    def release(self) -> None:
        if _claims.get(id(self.target)) is self:
            del _claims[id(self.target)]

    def may_keep_changes(self) -> bool:
        """Reports whether a framework's transaction may have committed in part, as it could without gavel."""
        return False

    def is_returned(self) -> bool:
        """Reports whether the target went back to its pool. Code that has it now has got it from there."""
        return False


def find_claim(target: object) -> Claim | None:
    """Returns the open claim on a target, if any. Raises Refused if the caller's own claim has ended."""
    claim = _claims.get(id(target))
    for scope in reversed(_entered.get()):
        own = scope.claims.get(id(target))
        if own is not None and own is claim:
            break
        if own is not None and not own.is_returned():
            scope.check()
            raise scope.late_error()
    return claim


def is_claimed(target: object) -> bool:
    return id(target) in _claims


def is_in_transaction() -> bool:
    """Reports whether the caller is within the block of an open transaction."""
    return any(scope.open for scope in _entered.get())


def current_scope() -> Scope | None:
    """Returns the caller's innermost transaction. In a task that outlives its block, that transaction has ended."""
    entered = _entered.get()
    return entered[-1] if entered else None


@contextlib.contextmanager
def detached() -> Iterator[None]:
    """Returns a block whose statements, requests and new tasks are outside the current transaction.

    Connections that have joined the transaction stay in it.
    """
    token = _entered.set(())
    try:
        yield
    finally:
        _entered.reset(token)


def _close_inherited_scopes() -> None:
    """A block in a child process must not join its parent's transaction, which would never commit the block's work."""
    for scope in _entered.get():
        scope.close()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_close_inherited_scopes)
