"""The work of a transaction on one connection, from BEGIN to PREPARE or ROLLBACK."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import Future
from typing import Any

from ._barrier import HIDDEN_CALLS, OTHER_LEVEL, Barrier
from ._driver import Driver, Row, Status
from ._errors import sqlstate
from ._guard import Guard
from ._opening import TOO_LATE, UNGUARDED, Lead, Opening
from ._scope import EARLIER_CHANGES, Scope, log
from ._statements import (
    COUNT_LOCKS,
    CURRENT_BRANCH,
    IDLE_LIMIT,
    KEEPS_SNAPSHOT,
    POSITION,
    WRITTEN,
    History,
    Statements,
    set_application,
)
from ._tasks import new_future
from ._watchdog import watchdog

# The error of a SET TRANSACTION that comes too late.
_SNAPSHOT_TAKEN = "25001"


class Branch(Guard):
    """A branch has its connection from its creation until `end`.

    The guard's cursor takes the snapshot. Where that is too early, a transaction that began at the join begins again
    without the cursor, and one that was open before joins without it. Both get it before the first statement that is
    not of the opening. A driver with gaps could commit meanwhile, so it is never left without the cursor.
    """

    statements: Statements

    def __init__(self, scope: Scope, resource: str, driver: Driver) -> None:
        if driver.asynchronous != scope.asynchronous:
            raise TypeError(
                "a connection for asyncio needs `async with gavel.transaction(…) as tx` and `await tx.join(…)`"
                if driver.asynchronous
                else "a blocking connection would block the event loop: use one for asyncio, or `with` in a thread"
            )
        if driver.status() is Status.ACTIVE:
            raise ValueError("the connection is running a statement: join it when that has ended")
        self._ended: Future[None] | None = None
        # The branch has voted without a PREPARE. It stays open, so its locks outlast the commits of the others.
        self._is_reader = False
        # The level is above READ COMMITTED. It is known with the cursor.
        self._keeps_snapshot = False
        # The session's application_name, once the branch has replaced that by its tag.
        self._application: str | None = None
        # With a driver that has gaps: the row of COUNT_LOCKS after the last statement that the guard has seen.
        self._known_locks: Row = ["0", "0"]
        super().__init__(scope, resource, driver)
        watchdog.add(self)

    async def begin(self, statements: Statements) -> None:
        """Begins the branch. The guard's cursor is the proof that it has opened a transaction."""
        self.statements = statements
        driver = self.driver
        fresh = driver.status() is Status.IDLE
        if self.scope.is_isolated:
            await self._add_barrier(fresh=fresh)
        if self.scope.repeatable and not fresh:
            (xid,) = await self.run_own(lambda: driver.fetch([WRITTEN]))
            if xid:
                raise ValueError(EARLIER_CHANGES)
        if self.scope.locks:
            if not fresh:
                raise ValueError("under a lock, a connection must join before its first statement: commit before")
            await self.run_own(lambda: driver.begin(statements.raise_fences()))
            await self.run_own(driver.reset)
        # With retries, the look for earlier changes has taken the snapshot.
        if fresh or driver.has_gaps or self.scope.repeatable:
            await self.run_own(lambda: self._declare_cursor(driver.begin, statements.modes()))
            if not fresh:
                await self.run_own(self._note_locks)
        else:
            await self.run_own(lambda: driver.begin([*statements.modes(), statements.set_name()]))
            await self.run_own(self._postpone_cursor)
        driver.watch_hidden_calls()
        self.opening = Opening(can_restart=fresh, has_only_leads=fresh)
        self.armed = True

    async def _add_barrier(self, *, fresh: bool) -> None:
        if self.driver.has_gaps:
            raise TypeError(HIDDEN_CALLS)
        if not fresh:
            (level,) = await self.run_own(lambda: self.driver.fetch(["SHOW transaction_isolation"]))
            if not level.startswith("read "):
                raise ValueError(OTHER_LEVEL)
        self.barrier = Barrier(self.scope, self.resource, self.statements.number, self.driver)

    async def prepare_for(self, opening: Opening, lead: Lead) -> None:
        is_early = self.has_cursor and self._is_snapshot_early(opening, lead)
        if self.driver.has_hidden_calls():
            await self._check_hidden_calls(opening)
        first = lead.before_cursor(is_nested=self.is_nested)
        if self.driver.has_gaps and not (lead.locks or lead.sets_mode):
            first = []
        if is_early and opening.can_restart and not opening.has_failed:
            async with self._interposing():
                await self._restart(opening)
                if first != []:
                    await self._postpone_cursor()
        if self.opening and self.has_cursor and self._keeps_snapshot and lead.locks:
            raise self._fail_as_too_late()
        if not self.has_cursor and first is not None:
            async with self._interposing():
                await self._arm(first)
        elif not self.has_cursor and lead.reads_name:
            async with self._interposing():
                await self._untag_session()
        elif self.driver.has_gaps and self._keeps_snapshot and self.has_cursor and lead.has_query:
            _warn_of_early_snapshot()

    async def conclude(self, opening: Opening, lead: Lead, error: Exception | None) -> None:
        opening.add(lead, has_failed=error is not None)
        if lead.sets_mode and self.has_cursor and sqlstate(error) == _SNAPSHOT_TAKEN:
            raise self._fail_as_too_late(error) from error
        self.is_nested |= lead.has_savepoint or (lead.has_query and not self.has_cursor)
        if self.driver.has_gaps and not self.has_cursor:
            self.driver.may_lose_cursor |= self.is_nested
            async with self._interposing():
                await self._arm([])
        elif self.is_nested and lead.may_roll_back and not error:
            await self.restore_cursor()
        if not self.has_cursor and not error and self.driver.status() is Status.OPEN:
            async with self._interposing():
                await self._tag_session()
        if lead.has_query and self.has_cursor:
            self.opening = None
        else:
            self.driver.watch_hidden_calls()

    async def restore_cursor(self) -> None:
        if self.has_cursor:
            async with self._interposing():
                is_open = self.driver.status() is Status.OPEN
                if is_open and await self.driver.execute([self.statements.find_lost_cursor()]) == "SELECT 1":
                    await self._arm([])

    def _is_snapshot_early(self, opening: Opening, lead: Lead) -> bool:
        """Reports whether the branch must begin again for a text, or could not do so after it."""
        if lead.sets_mode or not (lead.is_literal or lead.has_savepoint):
            return True
        needs_snapshot = lead.has_query or lead.has_savepoint
        if self.driver.has_gaps:
            # Beginning again would release the branch's locks, or put the cursor where a hidden call can remove it.
            earlier = Lead(statements=opening.statements)
            needs_snapshot &= not (earlier.locks or earlier.has_savepoint)
        return self._keeps_snapshot and (lead.locks or needs_snapshot)

    async def _restart(self, opening: Opening) -> None:
        """Begins the branch again, without the cursor."""
        self.has_cursor = False
        # SHOW fails after an error that the opening has not seen, such as that of a statement's preparation.
        chain = ["SHOW gavel.branch", "ROLLBACK AND CHAIN"]
        await self.driver.execute([*chain, self.statements.set_name(), *opening.statements])

    async def _arm(self, first: list[str]) -> None:
        """Declares the cursor, after statements of the program. A failed transaction cannot commit without it."""
        name = self.statements.name
        if self.driver.status() is Status.OPEN:
            # A text that came while the transaction had failed may have begun another.
            if self._application is not None and await self.driver.fetch(["SHOW gavel.branch"]) != [name]:
                self.note_end(proven=False)
                raise self.scope.error()
            read_only = ["SET TRANSACTION READ ONLY"] if self.statements.read_only else []
            await self._declare_cursor(self.driver.execute, [*first, *read_only])
            await self._note_locks()

    async def _declare_cursor(self, run: Callable[[list[str]], Awaitable[str]], first: list[str]) -> None:
        arm = self.statements.arm(self._application, self._find_history())
        self._keeps_snapshot = await run([*first, *arm, KEEPS_SNAPSHOT]) == "SELECT 1"
        self.has_cursor = True
        if self._keeps_snapshot and self.barrier:
            raise self.scope.fail(OTHER_LEVEL, resource=self.resource)

    def _find_history(self) -> History:
        if self.has_cursor or self.driver.status() is Status.IDLE:
            return "nothing"
        return "leads" if self.opening and self.opening.has_only_leads else "queries"

    async def _postpone_cursor(self) -> None:
        """Limits the wait for a paused process, and shows the branch to the search for deadlocks."""
        (idle_limit,) = await self.driver.fetch([f"SHOW {IDLE_LIMIT}"])
        await self.driver.execute([self.statements.limit_idle_time(idle_limit)])
        await self._tag_session()

    async def _tag_session(self) -> None:
        (name,) = await self.driver.fetch(["SHOW application_name"])
        if name != self.statements.tag:
            self._application = name
            await self.driver.execute([set_application(self.statements.tag)])

    async def _untag_session(self) -> None:
        is_open = self.driver.status() is Status.OPEN
        if is_open and await self.driver.fetch(["SHOW application_name"]) == [self.statements.tag]:
            await self.driver.execute([set_application(self._application or "")])

    async def _note_locks(self) -> None:
        if self.driver.has_gaps and self._keeps_snapshot:
            self._known_locks = await self.driver.fetch([COUNT_LOCKS])

    async def _check_hidden_calls(self, opening: Opening) -> None:
        """Keeps the effects of calls that the guard did not see. Raises if one may have been a late LOCK TABLE."""
        opening.can_restart = False
        if not self._keeps_snapshot or self.driver.status() is not Status.OPEN:
            return
        locks = await self.driver.fetch([COUNT_LOCKS])
        if int(locks[1]) > int(self._known_locks[1]):
            raise self._fail_as_too_late()
        if locks != self._known_locks:
            self.opening = None  # They have had a query.
        _warn_of_early_snapshot()

    def _fail_as_too_late(self, cause: Exception | None = None) -> Exception:
        return self.scope.fail(UNGUARDED if self.driver.has_gaps else TOO_LATE, resource=self.resource, cause=cause)

    @contextlib.asynccontextmanager
    async def _interposing(self) -> AsyncIterator[None]:
        """Encloses statements within a call of the program. After an error the branch may lack its lock or cursor."""
        try:
            async with self.driver.interpose():
                yield
        except Exception as error:
            failure = self.scope.fail(str(error), resource=self.resource, cause=error)
            if failure.reason == "LOCK_LOST":
                raise failure from error
            raise

    async def prepare(self) -> dict[str, Any]:
        """Prepares the branch and returns its vote. No statement of the program may run any longer."""
        driver, statements = self.driver, self.statements
        if (opening := self.opening) and driver.has_hidden_calls():
            await self.run_own(lambda: self._check_hidden_calls(opening))
        if statements.read_only:
            await self._verify()
            self.armed = False
            return {"branch": statements.number, "vote": "VOTE_READ_ONLY"}
        if not self.has_cursor:
            await self.run_own(lambda: self._arm([]))
        elif self.is_nested:
            await self.run_own(self.restore_cursor)
        row = await self.run_own(lambda: driver.fetch(statements.collect_evidence()))
        name, can_finish, xid, system, database, timeline = row[:6]
        await self._check_name(name)
        if can_finish != "true":
            raise self.scope.fail(
                f"the coordinator's role {statements.finisher} could not finish the branch: make it a member of the "
                "role that owns the branch",
                resource=self.resource, sqlstate="42501",
            )  # fmt: skip
        self.armed = False
        if not xid:
            self._is_reader = True
            return {"branch": statements.number, "vote": "VOTE_READ_ONLY"}
        with driver.collect_notices() as warnings:
            await self.run_own(lambda: driver.execute(statements.prepare()))
        if warnings:
            raise self.scope.fail(
                f"PostgreSQL prepared the branch with a warning, so a failover may lose it: {warnings[0].strip()}",
                resource=self.resource, reason="VOTE_UNKNOWN", retryable=True,
            )  # fmt: skip
        (lsn,) = await self.run_own(lambda: driver.fetch([POSITION]))
        evidence = {
            "identity": {"system": str(int(system) % 2**64), "database": int(database)},
            "position": {"timeline": int(timeline, 16), "lsn": lsn},
            "xid": xid,
        }
        return {"branch": statements.number, "vote": "VOTE_YES", "evidence": evidence}

    async def end(self, committed: bool = False) -> None:
        """Ends what is not prepared, or else closes the connection, and gives it back. It may be repeated."""
        if self._ended is not None:
            await self.scope.wait(self._ended)
            return
        self._ended = new_future()
        try:
            await self.settle()
            if committed and self._is_reader:
                await self._commit_reader()
            await self._roll_back()
        except BaseException as error:
            log.warning("the connection to %s could not be rolled back, and is closed: %r", self.resource, error)
            self.driver.close()
            if not isinstance(error, Exception):
                raise
        finally:
            watchdog.remove(self)
            self.release()
            self._ended.set_result(None)

    async def _commit_reader(self) -> None:
        """A rollback would drop the reader's notifications and its settings for the session."""
        try:
            await self.run_own(lambda: self.driver.execute(["CLOSE gavel_guard", "COMMIT"]))
        except Exception as error:
            log.warning(
                "transaction %s is committed, but its branch at %s, which only read, may have lost its locks early: %r",
                self.scope.id, self.resource, error,
            )  # fmt: skip

    async def _roll_back(self) -> None:
        await self.run_own(self.driver.drain)
        self.check_open(proven=self.driver.proves_rollback())
        status = self.driver.status()
        if status in (Status.CLOSED, Status.ACTIVE):
            # A COPY, stream or pipeline that the program has left unfinished would take no ROLLBACK.
            self.driver.close()
            return
        if self.armed and status is Status.OPEN:
            try:
                await self._verify()
            except Exception as error:
                log.debug("the branch at %s is not as it was: %r", self.resource, error)
        await self.run_own(self.driver.reset)

    async def _verify(self) -> None:
        (name,) = await self.run_own(lambda: self.driver.fetch([f"SELECT {CURRENT_BRANCH}"]))
        await self._check_name(name)

    async def _check_name(self, name: str) -> None:
        """Raises if the open transaction is not the one that `begin` has marked."""
        if name != self.statements.name:
            self.note_end(proven=await self.run_own(self.driver.is_sealed))
            raise self.scope.error()


@functools.cache
def _warn_of_early_snapshot() -> None:
    log.warning(
        "above READ COMMITTED, a plain connection of psycopg2 may have taken its snapshot before its first query: "
        "connect with connection_factory=gavel.psycopg2.Connection"
    )
