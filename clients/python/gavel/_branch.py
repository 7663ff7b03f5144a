"""The work of a transaction on one connection, from BEGIN to PREPARE or ROLLBACK."""

from __future__ import annotations

from concurrent.futures import Future
from typing import Any

from ._driver import Driver, Status
from ._guard import Guard, Send
from ._opening import LATE_LOCK, Opening
from ._scope import EARLIER_CHANGES, Scope, log
from ._statements import CURRENT_BRANCH, POSITION, WRITTEN, Statements
from ._tasks import new_future
from ._watchdog import watchdog


class Branch(Guard):
    """A branch has its connection from its creation until `end`."""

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
        super().__init__(scope, resource, driver)
        watchdog.add(self)

    async def begin(self, statements: Statements) -> None:
        """Begins the branch. The guard's cursor is the proof that a transaction is open."""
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
        await self.run_own(lambda: driver.begin([*statements.modes(), *statements.arm()]))
        self.armed = True
        self.opening = Opening(can_restart=fresh)

    async def restart(self, opening: Opening, send: Send[Any] | None = None) -> Any:
        await self.driver.begin_again([*self.statements.modes(), *opening.statements])
        result = await send() if send else None
        if self.driver.status() is Status.OPEN:
            read_only = ["SET TRANSACTION READ ONLY"] if self.statements.read_only else []
            await self.driver.execute([*read_only, *self.statements.arm()])
        return result

    async def renew_snapshot(self, opening: Opening) -> None:
        (level,) = await self.driver.fetch(["SHOW transaction_isolation"])
        if level in ("read committed", "read uncommitted"):
            return
        if not opening.can_restart:
            raise self.scope.fail(LATE_LOCK, resource=self.resource)
        await self.restart(opening)

    async def prepare(self) -> dict[str, Any]:
        """Prepares the branch and returns its vote. No statement of the program may run any longer."""
        driver, statements = self.driver, self.statements
        if statements.read_only:
            await self._verify()
            self.armed = False
            return {"branch": statements.number, "vote": "VOTE_READ_ONLY"}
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
