"""The work of a transaction on one connection, from BEGIN to PREPARE or ROLLBACK."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import Future
from typing import Any

from ._driver import Driver, Row, Status
from ._errors import sqlstate
from ._guard import Guard
from ._opening import TOO_LATE, UNGUARDED, Lead, Opening
from ._scope import EARLIER_CHANGES, Scope, log
from ._statements import COUNT_LOCKS, CURRENT_BRANCH, IDLE_LIMIT, KEEPS_SNAPSHOT, POSITION, WRITTEN, Statements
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
        # The level is above READ COMMITTED. It is known with the cursor.
        self._keeps_snapshot = False
        # With a driver that has gaps: the row of COUNT_LOCKS after the last statement that the guard has seen.
        self._known_locks: Row = ["0", "0"]
        super().__init__(scope, resource, driver)
        watchdog.add(self)

    async def begin(self, statements: Statements) -> None:
        """Begins the branch. The guard's cursor is the proof that it has opened a transaction."""
        self.statements = statements
        driver = self.driver
        fresh = driver.status() is Status.IDLE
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
            await self.run_own(self._limit_idle_time)
        self.opening = Opening(can_restart=fresh)
        self.armed = True

    async def prepare_for(self, opening: Opening, lead: Lead) -> None:
        # With gaps, beginning again for a mere query could drop a setting that the guard did not see, or a lock.
        is_free = not self.driver.has_gaps or (self.driver.is_managed and not Lead(opening.statements).locks)
        needs_snapshot = lead.locks or (is_free and not lead.is_whole)
        if self.has_cursor and opening.can_restart and (lead.sets_mode or (self._keeps_snapshot and needs_snapshot)):
            async with self._interposing():
                await self._restart(opening, lead)
        elif lead.has_query:
            await self._check_unseen_lock()
        locks_late = lead.locks_late or (lead.locks and self.has_cursor)
        if not self.has_cursor and not lead.is_whole:
            async with self._interposing():
                await self._arm(lead.early)
        if locks_late and self._keeps_snapshot and self.opening:
            raise self._fail_as_too_late()

    async def conclude(self, opening: Opening, lead: Lead, error: Exception | None) -> None:
        opening.add(lead, has_failed=error is not None)
        if lead.sets_mode and self.has_cursor and sqlstate(error) == _SNAPSHOT_TAKEN:
            raise self._fail_as_too_late(error) from error
        if self.driver.has_gaps and not self.has_cursor:
            async with self._interposing():
                await self._arm([])

    async def _restart(self, opening: Opening, lead: Lead) -> None:
        """Begins the branch again, without the cursor."""
        driver, statements = self.driver, self.statements
        if driver.has_gaps and await driver.fetch([COUNT_LOCKS]) != self._known_locks:
            # A statement that the guard did not see has taken the snapshot, and its work must stay.
            await self._check_unseen_lock()
            opening.can_restart, self.opening = False, None
            return
        if lead.locks and not lead.sets_mode:
            await driver.execute(lead.early)  # While it waits here, the coordinator can find a deadlock.
        self.has_cursor = False
        await driver.execute(["ROLLBACK AND CHAIN", statements.set_name(), *opening.statements])
        if lead.is_whole:
            await self._limit_idle_time()

    async def _arm(self, first: list[str]) -> None:
        """Declares the cursor, after statements of the program. A failed transaction cannot commit without it."""
        if self.driver.status() is Status.OPEN:
            read_only = ["SET TRANSACTION READ ONLY"] if self.statements.read_only else []
            await self._declare_cursor(self.driver.execute, [*first, *read_only])
            await self._note_locks()

    async def _declare_cursor(self, run: Callable[[list[str]], Awaitable[str]], first: list[str]) -> None:
        self._keeps_snapshot = await run([*first, *self.statements.arm(), KEEPS_SNAPSHOT]) == "SELECT 1"
        self.has_cursor = True

    async def _limit_idle_time(self) -> None:
        (current,) = await self.driver.fetch([f"SHOW {IDLE_LIMIT}"])
        await self.driver.execute([self.statements.limit_idle_time(current)])

    async def _note_locks(self) -> None:
        if self.driver.has_gaps and self._keeps_snapshot:
            self._known_locks = await self.driver.fetch([COUNT_LOCKS])

    async def _check_unseen_lock(self) -> None:
        """Raises if a statement that the guard did not see may have been a LOCK TABLE after the snapshot."""
        if self.driver.has_gaps and self._keeps_snapshot and self.driver.status() is Status.OPEN:
            _, against_writers = await self.driver.fetch([COUNT_LOCKS])
            if int(against_writers) > int(self._known_locks[1]):
                raise self._fail_as_too_late()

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
        if self.opening:
            await self.run_own(self._check_unseen_lock)
        if statements.read_only:
            await self._verify()
            self.armed = False
            return {"branch": statements.number, "vote": "VOTE_READ_ONLY"}
        if not self.has_cursor:
            await self.run_own(lambda: self._arm([]))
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

    async def end(self) -> None:
        """Rolls back what is not prepared, or else closes the connection, and gives it back. It may be repeated."""
        if self._ended is not None:
            await self.scope.wait(self._ended)
            return
        self._ended = new_future()
        try:
            await self.settle()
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
