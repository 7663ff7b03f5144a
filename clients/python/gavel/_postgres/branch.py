"""The work of a transaction on one connection, from BEGIN to PREPARE or ROLLBACK."""

from __future__ import annotations

import contextlib
import copy
import threading
import weakref
from collections.abc import AsyncIterator, Awaitable, Mapping
from functools import partial
from typing import Any

from .._branch.barrier import HIDDEN_CALLS, OTHER_LEVEL, Barrier
from .._branch.driver import ENDED, Status
from .._branch.effects import Effects
from .._branch.enlistment import Enlistment
from .._branch.watchdog import watchdog
from .._errors import is_from_close, is_from_function, is_from_parser, log, sqlstate, warn_once
from .._scope import EARLIER_CHANGES, Scope
from . import branch_sql as sql
from .catalog import Catalog
from .driver import PostgresDriver, PrepareResult, Row
from .effects import scan_postgres
from .guard import Guard, Send
from .marker import Marker, describe_wrong_database
from .opening import LATE_LOCK, TOO_LATE, UNGUARDED, Lead, Opening, read_lead
from .ordinary import UnguardedBranch
from .quoting import fill
from .statements import RESTORE_IDLE_LIMIT, SAVE_IDLE_LIMIT, History, Statements, encode_evidence

# The error of a SET TRANSACTION that comes too late.
_SNAPSHOT_TAKEN = "25001"
IN_FAILED_TRANSACTION = "25P02"
# The snapshot is unknown, is from another server, or has lost its exporter.
_IMPORT_STATES = ("22023", "42704", "55000")
# A function or its schema is missing, or the role may not use the schema.
_LOOKUP_STATES = ("42883", "3F000", "42501")
# PREPARE TRANSACTION uses this code for everything that it rejects, so the advice lists all cures.
_NOT_SUPPORTED = "0A000"
_PREPARE_CURES = (
    "Otherwise, for NOTIFY, use gavel's outbox: call pg_notify after `SET LOCAL search_path = public, gavel, "
    "pg_catalog`. Run LISTEN on a separate connection. Close a cursor WITH HOLD before the block ends. Temporary "
    "tables, exported snapshots and postgres_fdw need a transaction at one database, with a plain commit"
)

_READ_MARKER_AND_START = f"{sql.READ_MARKER}, EXTRACT(epoch FROM pg_catalog.now())::text"

# For each connection: whether SQL in its database can write elsewhere.
_can_write_elsewhere: weakref.WeakKeyDictionary[object, bool] = weakref.WeakKeyDictionary()
_EARLY_SNAPSHOT = (
    "above READ COMMITTED, a plain connection of psycopg2 may have taken its snapshot before its first query: "
    "connect with connection_factory=gavel.psycopg2.Connection"
)


async def run_before_call(driver: PostgresDriver, work: Send[None], *, may_continue: bool = False) -> None:
    """Runs statements before a call of the program. In a failed transaction, that call is a rollback or fails.

    A call that `may_continue` a stream or a COPY needs nothing on a busy connection. Before any other call, the
    connection is busy with another thread, so the statements must wait or fail.
    """
    had_hidden_calls = driver.has_hidden_calls()
    try:
        async with driver.interpose():
            status = driver.status()
            if status is Status.OPEN or (status is Status.ACTIVE and not may_continue):
                await work()
    except Exception as error:
        if sqlstate(error) != IN_FAILED_TRANSACTION:  # asyncpg does not show that a transaction has failed.
            raise
    if not had_hidden_calls:
        driver.watch_hidden_calls()


class PostgresBranch(Guard):
    """A branch has its connection from its creation until `end`.

    The guard's cursor takes the snapshot. Where that is too early, a transaction that began at the join begins again
    without the cursor, and one that was open before joins without it. Both get it before the first statement that is
    not of the opening. A hidden call could commit meanwhile, so a driver that allows them always has the cursor.
    """

    statements: Statements
    _marker: Marker
    _grant: Mapping[str, Any]

    def __init__(self, scope: Scope, resource: str, driver: PostgresDriver) -> None:
        if driver.asynchronous != scope.asynchronous:
            raise TypeError(
                "a connection for asyncio needs `async with client.transaction(…) as tx` and `await tx.join(…)`"
                if driver.asynchronous
                else "a blocking connection would block the event loop: use one for asyncio, or `with` in a thread"
            )
        self._ordinary = scope.claims.get(id(driver.key))
        if isinstance(self._ordinary, UnguardedBranch):
            driver = copy.copy(driver)  # The connection's later transactions use the original.
        elif driver.status() is Status.ACTIVE:
            raise ValueError("the connection is running a statement: join it when that has ended")
        self._ending_thread: int | None = None
        # The branch has voted without a PREPARE. It stays open, so its locks outlast the commits of the others.
        self._is_reader = False
        # The result of `_seal_if_reader`, once it has run.
        self._is_sealed: bool | None = None
        # The session's application_name, once the branch has replaced that by its tag.
        self._application: str | None = None
        # If hidden calls are possible: the row of COUNT_LOCKS after the last statement that the guard has seen.
        self._known_locks: Row = ["0", "0"]
        self._start_time = ""
        self._is_suspended = False
        super().__init__(scope, resource, driver)
        scope.blocks_greenlets |= driver.blocks_greenlets()
        watchdog.add(self)

    async def begin(self, enlistment: Enlistment, barriers: list[Barrier]) -> None:
        """Begins the branch. The guard's cursor is the proof that it has opened a transaction."""
        statements = self.statements = Statements(self.scope, enlistment)
        driver = self.driver
        fresh = driver.status() is Status.IDLE
        if self.is_enclosed:
            self.is_open = True
            return
        if self.scope.is_isolated:
            await self._add_barrier(barriers, fresh=fresh)
        if self.scope.has_retries and not fresh:
            (xid,) = await self.run_internal(lambda: driver.fetch([*statements.modes(), sql.READ_XID]))
            if xid:
                raise ValueError(EARLIER_CHANGES)
        if self.scope.locks:
            if not fresh:
                raise ValueError("under a lock, a connection must join before its first statement: commit before")
            await self._raise_fences()
        # The check for earlier changes has taken the snapshot.
        if fresh or driver.allows_hidden_calls or self.scope.has_retries:
            await self.run_internal(lambda: self._declare_cursor(statements.modes(), begins=True))
            if not fresh:
                await self.run_internal(self._note_locks)
        else:
            await self.run_internal(lambda: self._begin_with([*statements.modes(), statements.set_marker()]))
            await self.run_internal(self._postpone_cursor)
        driver.watch_hidden_calls()
        self.opening = Opening(can_restart=fresh, has_only_leads=fresh)
        self.is_open = True

    async def adopt(self, enlistment: Enlistment) -> None:
        """Replaces `begin` for an ordinary transaction. A database's error makes the transaction fail."""
        ordinary, driver = self._ordinary, self.driver
        assert isinstance(ordinary, UnguardedBranch)
        self.statements, self.has_written = Statements(self.scope, enlistment), ordinary.has_written
        try:
            ordinary.check_hidden_calls()
            if not ordinary.has_begun and driver.status() is Status.IDLE:
                driver.renew()
                await self.begin(enlistment, [])
                return
            self.is_open = self.has_cursor = self.lacks_marker = True
            self.is_nested = self.may_lose_marker = ordinary.may_have_savepoint
            if not ordinary.has_queried:
                self.opening = ordinary.opening or Opening(can_restart=True, has_only_leads=True)
            self.check_finished()
            await driver.begin()  # It sends nothing within a transaction.
            if ordinary.has_early_guard:
                await self.run_internal(self._close_early_guard)
            await self.run_internal(self._guard_unless_failed)
            if not ordinary.has_hidden_calls:
                driver.watch_hidden_calls()
        except BaseException as error:
            self.scope.fail(f"its guard could not be set: {error!r}", resource=self.resource, cause=error)
            if not isinstance(error, Exception):
                raise

    async def _guard_unless_failed(self) -> None:
        """A failed transaction cannot commit. It gets its guard after a rollback to a savepoint."""
        if self.driver.status() is Status.FAILED:
            return
        try:
            await (self._restore_marker() if self.may_lose_marker else self._declare_cursor([]))
        except Exception as error:
            # asyncpg does not show a failure, and its own errors have a SQLSTATE too. Only the server knows.
            if sqlstate(error) != IN_FAILED_TRANSACTION:
                raise

    async def _close_early_guard(self) -> None:
        try:
            await self.driver.execute([sql.CLOSE_GUARD])
        except Exception as error:
            self._translate_check_error(error)
            raise

    async def execute(self, statement: str) -> None:
        await self.run_internal(lambda: self.driver.execute([statement]))

    async def publish(self, statement: str) -> None:
        send = partial(super().publish, statement)
        with await self.connection_mutex.acquire() if self.scope.helpers else contextlib.nullcontext():
            await (self.settings.run_as_outer(send) if self.settings else send())

    @property
    def catalog(self) -> Catalog:
        catalogs: dict[str, Catalog] = self.scope.committer.options.registry.catalogs
        return catalogs.get(self.resource) or catalogs.setdefault(self.resource, Catalog())

    def find_effects(self, text: str) -> Effects:
        return self.cleanup.add_effects(self.catalog.add_effects(scan_postgres(text)))

    def is_catalog_due(self) -> bool:
        """Inner blocks in the task or thread of the outermost block send nothing more, while they are alone."""
        if not self.catalog.is_due():
            return False
        helpers: Any = list(self.scope.helpers)
        return any(helper.is_session or helper.flow != self.scope.flow for helper in helpers)

    async def refresh_catalog(self, text: str) -> None:
        if self.is_open and self.catalog.is_due() and self.can_query_before(read_lead(text)):
            await self.interpose(partial(self.catalog.refresh, self.driver), may_continue=True)

    def can_query_before(self, lead: Lead) -> bool:
        """Reports whether a query before a text would leave the snapshot where it is."""
        return self.opening is None or (lead.has_query and not (lead.locks or lead.sets_mode))

    async def interpose(self, work: Send[None], *, may_continue: bool = False) -> None:
        """Is `run_before_call`, unless the transaction has failed."""
        if self.is_ending or not self.scope.has_failed():
            await self.run_internal(partial(run_before_call, self.driver, work, may_continue=may_continue))

    async def has_only_read(self) -> bool:
        """Asks the server, because a query can write or lock rows."""
        self.scope.check()
        if not self.has_written:
            self.has_written = await self.run_internal(lambda: self.driver.fetch([sql.READ_XID])) != [""]
        return not self.has_written

    async def suspend(self) -> None:
        """Lifts the idle timeout, and forgets the coordinator's branch. `promote` reverses that."""
        self.scope.check()
        await self.run_internal(lambda: self.driver.execute([RESTORE_IDLE_LIMIT]))
        self._is_suspended = True
        self.statements.enlistment.assign({})

    async def before_snapshot(self, enlistment: Enlistment) -> None:
        """Together with `import_snapshot`, it replaces `begin`."""
        self.statements = Statements(self.scope, enlistment)
        if self.driver.status() not in ENDED:
            raise ValueError("to import a snapshot, a connection must join before its first statement: commit before")
        if self.scope.locks:
            await self._raise_fences()

    async def import_snapshot(self, snapshot: Mapping[str, str]) -> None:
        """Begins the branch. It has no opening, because a restart would lose the snapshot."""
        imports = [fill(sql.IMPORT_SNAPSHOT, snapshot["name"]), fill(sql.CHECK_SNAPSHOT, snapshot["text"])]

        async def send() -> None:
            try:
                await self._declare_cursor([*self.statements.modes(), *imports], begins=True)
            except Exception as error:
                if sqlstate(error) not in _IMPORT_STATES:
                    raise
                # The error is not the cause, because the library's class must match SQLSTATE 40001.
                raise self.scope.fail(
                    f"the snapshot was not imported ({str(error).strip()}): join a connection to the primary at the "
                    "start of the block",
                    resource=self.resource, sqlstate="40001", retryable=True,
                ) from None  # fmt: skip

        await self.run_internal(send)
        self.is_open = True

    async def _raise_fences(self) -> None:
        await self.run_internal(lambda: self._begin_with(self.statements.raise_fences()))
        await self.run_internal(self.driver.reset)

    async def _begin_with(self, statements: list[str]) -> None:
        await self.driver.execute([*await self.driver.begin(), *statements])

    async def _add_barrier(self, barriers: list[Barrier], *, fresh: bool) -> None:
        if self.driver.allows_hidden_calls:
            raise TypeError(HIDDEN_CALLS)
        if not fresh:
            (level,) = await self.run_internal(lambda: self.driver.fetch(["SHOW transaction_isolation"]))
            if not level.startswith("read "):
                raise ValueError(OTHER_LEVEL)
        self.barrier = Barrier(self.scope, self.resource, self.statements.enlistment, self.driver, barriers)

    async def before_opening_text(self, opening: Opening, lead: Lead) -> None:
        if self.driver.has_hidden_calls():
            await (self._check_hidden_calls if self.driver.allows_hidden_calls else self._keep_hidden_writes)(opening)
        strict = opening.cut_at_passive(lead)
        if strict is not lead and lead.assigns_number and (lead.sets_serializable or await self._is_serializable()):
            # Before the snapshot, this lock would be refused.
            lead.statements, lead.has_query = strict.statements, True
            log.warning(LATE_LOCK, self.resource, "at SERIALIZABLE, add IN EXCLUSIVE MODE")
        is_early = self.has_cursor and self._is_snapshot_early(opening, lead)
        first = lead.before_cursor(is_nested=self.is_nested)
        if self.driver.allows_hidden_calls and not (lead.locks or lead.sets_mode):
            first = []
        if is_early and opening.can_restart and not opening.has_failed:
            async with self._interposing():
                await self._restart(opening)
                if first != []:
                    await self._postpone_cursor()
        if self.opening and self.has_cursor and self.keeps_snapshot and lead.locks:
            self._report_late_lock(follows_passive=not strict.locks)
        if not self.has_cursor and first is not None:
            async with self._interposing():
                await self._set_guard(first)
        elif not self.has_cursor and lead.reads_name:
            async with self._interposing():
                await self._untag_session()
        elif self.driver.allows_hidden_calls and self.keeps_snapshot and self.has_cursor and lead.has_query:
            warn_once(_EARLY_SNAPSHOT)

    async def after_opening_text(self, opening: Opening, lead: Lead, error: Exception | None) -> None:
        opening.add(lead, has_failed=error is not None)
        if lead.sets_mode and self.has_cursor and sqlstate(error) == _SNAPSHOT_TAKEN:
            raise self._fail_as_too_late(error) from error
        self.is_nested |= lead.has_savepoint or (lead.has_query and not self.has_cursor)
        if self.driver.allows_hidden_calls and not self.has_cursor:
            self.driver.may_lose_cursor |= self.is_nested
            async with self._interposing():
                await self._set_guard([])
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
                query = fill(sql.FIND_LOST_GUARD, self.statements.marker)
                is_open = self.driver.status() is Status.OPEN
                if is_open and self.may_lose_marker:
                    await self._restore_marker()
                elif is_open and await self.driver.execute([query]) == "SELECT 1":
                    await self._set_guard([])

    async def _restore_marker(self) -> None:
        """Without its marker, only the start time distinguishes the branch from a transaction that has replaced it."""
        self.lacks_marker = True
        if not self._start_time and isinstance(self._ordinary, UnguardedBranch):  # It may have been adopted as failed.
            self._ordinary.check_hidden_calls()
            if self.scope.hazard:
                raise self.scope.error()
        marker, start_time = await self.driver.fetch([_READ_MARKER_AND_START])
        if self._start_time not in ("", start_time):
            self.note_end(proven=False)
            raise self.scope.error()
        if marker != self.statements.marker:
            await self._declare_cursor([])
        self.lacks_marker, self._start_time = False, start_time

    async def set_tag(self) -> None:
        had_hidden_calls = self.driver.has_hidden_calls()
        try:
            async with self.driver.interpose():
                tag = [SAVE_IDLE_LIMIT, self.statements.reopen()] if self._is_suspended else [self.statements.set_tag()]
                await (self.driver.execute(tag) if self.has_cursor else self._tag_session())
            self.needs_tag = self._is_suspended = False
        except Exception as error:
            # asyncpg does not show that a transaction has failed. The program may still return to a savepoint.
            if sqlstate(error) != IN_FAILED_TRANSACTION:
                raise
        if not had_hidden_calls:
            self.driver.watch_hidden_calls()

    async def _is_serializable(self) -> bool:
        async with self._interposing():
            is_open = self.driver.status() is Status.OPEN
            return is_open and await self.driver.fetch(["SHOW transaction_isolation"]) == ["serializable"]

    def _is_snapshot_early(self, opening: Opening, lead: Lead) -> bool:
        """Reports whether the branch must begin again for a text, or could not do so after it."""
        if lead.sets_mode or not (lead.is_literal or lead.has_savepoint):
            return True
        needs_snapshot = lead.has_query or lead.has_savepoint
        if needs_snapshot and self.driver.allows_hidden_calls:
            # Beginning again would release the branch's locks, or put the cursor where a hidden call can remove it.
            earlier = Lead(statements=opening.statements)
            needs_snapshot &= not (earlier.locks or earlier.has_savepoint)
        return self.keeps_snapshot and (lead.locks or needs_snapshot)

    async def _restart(self, opening: Opening) -> None:
        """Begins the branch again, without the cursor."""
        self.has_cursor = self.may_lose_marker = False
        # SHOW fails after an error that the opening has not seen, such as that of a statement's preparation.
        chain = [sql.SHOW_MARKER, "ROLLBACK AND CHAIN"]
        await self.driver.execute([*chain, self.statements.set_marker(), *opening.statements])

    async def _set_guard(self, first: list[str]) -> None:
        """Declares the cursor, after statements of the program. A failed transaction cannot commit without it."""
        marker = self.statements.marker
        if self.driver.status() is Status.OPEN:
            # A text that came while the transaction had failed may have begun another.
            if self._application is not None and await self.driver.fetch([sql.SHOW_MARKER]) != [marker]:
                self.note_end(proven=False)
                raise self.scope.error()
            read_only = ["SET TRANSACTION READ ONLY"] if self.statements.read_only else []
            await self._declare_cursor([*first, *read_only])
            await self._note_locks()

    async def _declare_cursor(self, first: list[str], *, begins: bool = False) -> None:
        if self.lacks_marker and not self.scope.id:  # An adopted transaction has no timeout yet.
            guard = [sql.DECLARE_GUARD, self.statements.set_marker()]
            if not (self.opening or first):
                await self.driver.set_late_guard(guard)
                self.has_cursor, self.lacks_marker = True, False
                return
            guard.append("SHOW transaction_isolation")
        else:
            guard = self.statements.set_guard(self._application, self._find_history())
        begin = await self.driver.begin() if begins else []
        self.keeps_snapshot = await self.driver.set_guard([*begin, *first, *guard])
        self.has_cursor, self.lacks_marker = True, False
        if self.keeps_snapshot and self.barrier:
            raise self.scope.fail(OTHER_LEVEL, resource=self.resource)

    def _find_history(self) -> History:
        if self.has_cursor or self.driver.status() is Status.IDLE:
            return "nothing"
        return "leads" if self.opening and self.opening.has_only_leads else "queries"

    async def _postpone_cursor(self) -> None:
        """Limits the wait for a paused process, and shows the branch to the search for deadlocks."""
        (idle_limit,) = await self.driver.fetch(["SHOW idle_in_transaction_session_timeout"])
        saved = [fill("SET LOCAL gavel.idle_limit = $1", idle_limit)] if self.scope.can_suspend else []
        await self.driver.execute([*saved, self.statements.limit_idle_time(idle_limit)])
        await self._tag_session()

    async def _tag_session(self) -> None:
        (name,) = await self.driver.fetch(["SHOW application_name"])
        if name != self.statements.tag:
            self._application = name
            if self.scope.id:
                await self.driver.execute([fill(sql.SET_APPLICATION, self.statements.tag)])

    async def _untag_session(self) -> None:
        is_open = self.driver.status() is Status.OPEN
        if is_open and await self.driver.fetch(["SHOW application_name"]) == [self.statements.tag]:
            await self.driver.execute([fill(sql.SET_APPLICATION, self._application or "")])

    def remove_tag(self, shown: str) -> str:
        """Returns the program's application_name for the name that the server shows."""
        return self._application if self._application is not None and shown == self.statements.tag else shown

    async def _note_locks(self) -> None:
        if self.driver.allows_hidden_calls and self.keeps_snapshot:
            self._known_locks = await self.driver.fetch([sql.COUNT_LOCKS])

    async def _check_hidden_calls(self, opening: Opening) -> None:
        """Keeps the effects of calls that the guard did not see. Raises if one may have been a late LOCK TABLE."""
        opening.can_restart = False
        if not self.keeps_snapshot or self.driver.status() is not Status.OPEN:
            return
        locks = await self.driver.fetch([sql.COUNT_LOCKS])
        if int(locks[1]) > int(self._known_locks[1]):
            self._report_late_lock(follows_passive=opening.has_passive)
        if locks != self._known_locks:
            self.opening = None  # They have had a query.
        warn_once(_EARLY_SNAPSHOT)

    async def _keep_hidden_writes(self, opening: Opening) -> None:
        """A restart would undo the writes of a hidden cursor. The guard's cursor has taken the snapshot already."""
        if opening.can_restart and self.has_cursor and self.driver.status() is Status.OPEN:
            opening.can_restart = await self.driver.fetch([sql.READ_XID]) == [""]

    def _report_late_lock(self, *, follows_passive: bool) -> None:
        """Earlier versions have accepted each lock after a passive statement, so that lock only gets a warning."""
        if not follows_passive:
            raise self._fail_as_too_late()
        log.warning(LATE_LOCK, self.resource, UNGUARDED if self.driver.allows_hidden_calls else TOO_LATE)

    def _fail_as_too_late(self, cause: Exception | None = None) -> Exception:
        return self.scope.fail(
            UNGUARDED if self.driver.allows_hidden_calls else TOO_LATE, resource=self.resource, cause=cause
        )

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

    async def finish_work(self) -> None:
        """Must come before `prepare` or `commit`. No statement of the program may run any longer."""
        if self.settings:
            await self.settings.apply_latest()
        if self.is_enclosed:
            return
        if (opening := self.opening) and self.driver.allows_hidden_calls and self.driver.has_hidden_calls():
            await self.run_internal(lambda: self._check_hidden_calls(opening))
        # CHECK compares the marker too, but its error would destroy the proof that a hidden call has only rolled back.
        if self.statements.read_only or self.driver.allows_hidden_calls or self._may_have_lost_marker():
            await self._check_marker()
        if self.statements.read_only:
            if self.is_promoted and await self.run_internal(lambda: self.driver.fetch([sql.READ_XID])) != [""]:
                why = "the resource is read-only, and the transaction has written there"
                raise self.scope.fail(why, resource=self.resource, sqlstate="25006")
        elif not self.has_cursor:
            await self.run_internal(lambda: self._set_guard([]))
        elif self.is_nested and not self.may_lose_marker:  # A new marker would hide an end of the branch.
            await self.run_internal(self.restore_cursor)

    async def check_constraints(self) -> None:
        """Takes the place of `prepare` in test mode."""
        await self.run_internal(lambda: self.driver.execute([sql.RUN_TRIGGERS, "SET CONSTRAINTS ALL DEFERRED"]))

    async def prepare(self, *, should_pause: bool) -> dict[str, Any]:
        """Prepares the branch and returns its vote. See `PostgresDriver.prepare` for `should_pause`."""
        scope, statements = self.scope, self.statements
        if self.is_delegate and await self._check_delegate():
            return {}
        is_isolated = scope.is_isolated and not self.has_only_readers
        # A part returns its connections before the commit, so only PREPARE can keep a reader's locks.
        if not (statements.read_only or statements.needs_mark or scope.locks or is_isolated or scope.is_part):
            self._is_reader = await self.is_reader()
        if statements.read_only or self._is_reader:
            self.is_open = False
            return {"branch": statements.enlistment.number, "vote": "VOTE_READ_ONLY"}

        def send() -> Awaitable[PrepareResult]:
            self.is_open = False
            return self.driver.prepare(statements.prepare(needs_tag=self.needs_tag), should_pause=should_pause)

        try:
            check, position, warnings, mark = await self.run_internal(send)
        except Exception as error:
            self._translate_check_error(error)
            raise
        if warnings:
            raise scope.fail(
                f"PostgreSQL prepared the branch with a warning, so a failover may lose it: {warnings[0].strip()}",
                resource=self.resource, reason="VOTE_UNKNOWN", retryable=True,
            )  # fmt: skip
        vote = {
            "branch": statements.enlistment.number,
            "vote": "VOTE_YES",
            "evidence": encode_evidence(check, position),
        }
        return {**vote, "mark": mark} if statements.needs_mark else vote

    async def is_reader(self) -> bool:
        if self._is_sealed is None and not (self.statements.read_only or self.has_written):
            self._is_sealed = await self.run_internal(self._seal_if_reader)
        return self.statements.read_only or bool(self._is_sealed)

    async def _check_delegate(self) -> bool:
        """Reports whether the branch stays the delegate."""
        self._marker = Marker(self.resource, self.driver, self.statements)
        try:
            self.is_delegate = await self.run_internal(partial(self._marker.check, needs_tag=self.needs_tag))
        except Exception as error:
            if sqlstate(error) != _NOT_SUPPORTED:  # The refusal of a foreign table has its own advice.
                self._translate_check_error(error)
            raise
        if not self.is_delegate:
            self.prepare_cause = "it is read-only, and cannot store the marker"
        return self.is_delegate

    def insert_marker(self, grant: Mapping[str, Any]) -> None:
        """The INSERT shares the message of the COMMIT. A cancel request would end its wait for a standby."""
        with self._mutex:
            if self.scope.has_failed():
                raise self.scope.error()
            self._grant, self.is_ending = grant, True

    async def commit_marker(self) -> dict[str, Any]:
        async def send() -> dict[str, Any]:
            self.is_open = False
            try:
                return await self._marker.commit(self.scope.id, self._grant)
            except BaseException:
                self.driver.close()  # The next reply could belong to the COMMIT.
                raise

        return await self.run_internal(send)

    async def commit(self) -> None:
        """Commits the only branch of a transaction without the coordinator."""

        def send() -> Awaitable[None]:
            self.is_open = False
            # statement_timeout does not apply to triggers that COMMIT runs. CLOSE fails in any other transaction.
            return self.driver.commit([sql.RUN_TRIGGERS, sql.CLOSE_GUARD])

        try:
            # A cancel request would end the wait for a synchronous standby, and COMMIT would report success.
            await self.run_internal(send, is_ending=True)
        except Exception as error:
            self._translate_check_error(error)
            raise

    async def _seal_if_reader(self) -> bool:
        """Reports whether the branch has only read. If so, the branch becomes read-only."""
        if self.target not in _can_write_elsewhere:
            _can_write_elsewhere[self.target] = await self.driver.fetch([sql.CALLS_OUT]) != ["false"]
        if _can_write_elsewhere[self.target] and not self.statements.enlistment.should_delegate:
            return False
        seal = sql.SEAL_READ_ONLY if _can_write_elsewhere[self.target] else sql.SEAL_READER
        return await self.driver.execute([fill(seal, self.statements.marker)]) == "SELECT 1"

    def _translate_check_error(self, error: Exception) -> None:
        """Raises the transaction's error if CHECK, CLOSE_GUARD or PREPARE has rejected the branch."""
        code, statements = "" if is_from_function(error) else sqlstate(error), self.statements
        # In a prepare, CLOSE_GUARD runs after CHECK, so its error proves that the branch was still open.
        if code == sql.STATE_ENDED and not (self.scope.id and is_from_close(error)):
            self.note_end(proven=False)
            raise self.scope.error() from error
        if statements.needs_mark and code in _LOOKUP_STATES and is_from_parser(error):
            why = "the role cannot call gavel.insert_mark: run `gavel init` again, with --application for this role"
            raise self.scope.fail(why, resource=self.resource, cause=error) from error
        if code == _NOT_SUPPORTED and self.scope.id:
            advice = statements.explain_prepare(self.prepare_cause) if self.prepare_cause else sql.DELEGATE_ADVICE
            why = f"{str(error).strip()}. {advice}. {_PREPARE_CURES}"
            raise self.scope.fail(why, resource=self.resource, cause=error) from error
        if code == sql.STATE_NO_SLOTS and self.scope.id:
            cause = f"{statements.explain_prepare(self.prepare_cause)}: " if self.prepare_cause else ""
            raise self.scope.fail(cause + sql.NO_SLOTS_ADVICE, resource=self.resource, cause=error) from error
        if code == sql.STATE_WRONG_DATABASE:
            why = describe_wrong_database(self.resource, statements.registered)
            raise self.scope.fail(why, resource=self.resource, sqlstate=code) from error
        if code == sql.STATE_NO_FINISHER:
            raise self.scope.fail(
                f"the coordinator's role {statements.finisher} could not finish the branch: make it a member of the "
                "role that owns the branch",
                resource=self.resource, sqlstate="42501",
            ) from error  # fmt: skip

    async def end(self, committed: bool = False) -> None:
        """Ends what is not prepared, or else closes the connection, and gives it back. It may be repeated."""
        if self._ending_thread is not None and self.can_wait_for(self._ending_thread):
            await self.scope.wait_until(lambda: not self.is_held())
        if not self.is_held():
            return
        self._ending_thread = threading.get_ident()
        try:
            await self.wait_until_idle()
            if self.settings:
                await self.settings.end_branch(committed=committed)
            if committed and self._is_reader:
                await self._commit_reader()
            if not self.is_enclosed and (self.is_open or not self.driver.is_clean()):
                await self._roll_back()
        except BaseException as error:
            log.warning("the connection to %s could not be rolled back, and is closed: %r", self.resource, error)
            self.driver.close()
            if not isinstance(error, Exception):
                raise
        finally:
            watchdog.remove(self)
            self.release()

    async def _commit_reader(self) -> None:
        """A rollback would drop the reader's notifications and its settings for the session."""
        try:
            await self.run_internal(lambda: self.driver.commit([sql.CLOSE_GUARD]))
        except Exception as error:
            log.warning(
                "transaction %s is committed, but its branch at %s, which only read, may have lost its locks early: %r",
                self.scope.id, self.resource, error,
            )  # fmt: skip

    async def _roll_back(self) -> None:
        await self.run_internal(self.driver.drain)
        self.check_open(proven=self.driver.proves_rollback())
        status = self.driver.status()
        if status in (Status.CLOSED, Status.ACTIVE):
            # A COPY, stream or pipeline that the program has left unfinished would take no ROLLBACK.
            self.driver.close()
            return
        if self.is_open and status is Status.OPEN and not self.lacks_marker:
            try:
                await self._check_marker()
            except Exception as error:
                log.debug("the branch at %s is not as it was: %r", self.resource, error)
        await self.run_internal(self.driver.reset)

    def _may_have_lost_marker(self) -> bool:
        """Reports whether a hidden cursor may have rolled back to a savepoint from before the adoption."""
        return self.may_lose_marker and self.driver.has_hidden_cursors

    async def _check_marker(self) -> None:
        """Raises if the open transaction is not the one that `begin` has marked."""
        if self._may_have_lost_marker():
            await self.run_internal(self.restore_cursor)
            if not self.lacks_marker:
                return
        if await self.run_internal(lambda: self.driver.fetch([sql.READ_MARKER])) != [self.statements.marker]:
            self.note_end(proven=await self.run_internal(self.driver.is_sealed))
            raise self.scope.error()
