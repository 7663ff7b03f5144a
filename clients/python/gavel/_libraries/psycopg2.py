"""psycopg2. Its connection is a type of C whose methods cannot be replaced, so the guard is in the cursors.

The guard of a plain connection sees neither commit() and rollback(), nor cursors that were made before the first join
or with a `cursor_factory` argument. On a GuardedConnection, only a cursor from a constructor bypasses the guard.
"""

from __future__ import annotations

import contextlib
import weakref
from collections.abc import Iterator, Sequence
from concurrent.futures import Future
from functools import partial
from typing import Any

import psycopg2
from psycopg2 import Error, extensions

from .._branch.driver import Status, shut_down
from .._errors import Aborted
from .._postgres.branch_sql import AWAIT_STANDBY, CLOSE_GUARD
from .._postgres.driver import NotReplicatedError, PostgresDriver, PrepareRequest, PrepareResult, Row
from .._postgres.plans import PlanCache
from .._postgres.prepare_message import READ_RESULT, parse_result, send_with_check
from .._tasks import pause, run_blocking, run_in_thread
from .._threads import has_greenlets
from .compatibility import require_version
from .psycopg2_connection import GuardedConnection, set_autocommit
from .psycopg2_cursors import get_library_status, guard_cursors, lacks_mark, set_mark

_LEVELS = {
    extensions.ISOLATION_LEVEL_READ_UNCOMMITTED: "READ UNCOMMITTED",
    extensions.ISOLATION_LEVEL_READ_COMMITTED: "READ COMMITTED",
    extensions.ISOLATION_LEVEL_REPEATABLE_READ: "REPEATABLE READ",
    extensions.ISOLATION_LEVEL_SERIALIZABLE: "SERIALIZABLE",
}

# The library's notices are plain text. This notice separates the warnings of triggers from the warnings of PREPARE.
_SEPARATOR = "gavel prepares the branch"
_SEND_SEPARATOR = f"DO $$BEGIN RAISE INFO '{_SEPARATOR}'; END$$"
# The library keeps this many notices in a list.
_MAX_NOTICES = 50

# Indexing is much faster than calling the enum.
_STATUSES = tuple(Status)

_plans: weakref.WeakKeyDictionary[object, PlanCache] = weakref.WeakKeyDictionary()


def _drop_logs(notices: list[str]) -> list[str]:
    return [text for text in notices if not text.startswith(("LOG:", "DEBUG:"))]


class Psycopg2Driver(PostgresDriver):
    has_hidden_fetches = has_hidden_cursors = True

    def __init__(self, connection: Any) -> None:
        super().__init__(connection)
        version: str = psycopg2.__version__.split()[0]  # type: ignore[attr-defined]
        require_version("psycopg2", version, "2.8")
        if connection.async_:
            raise TypeError("an asynchronous connection of psycopg2 cannot join: use psycopg 3 or asyncpg")
        self._connection = connection
        self._plans = _plans.get(connection) or _plans.setdefault(connection, PlanCache())
        is_guarded = isinstance(connection, GuardedConnection)
        self.allows_hidden_calls = not (is_guarded and connection._gavel_is_strict)
        # Version 2.8 cannot suspend autocommit.
        self._can_be_ordinary = is_guarded and not version.startswith("2.8")
        self._cursor_class: type | None = None
        # Each statement needs these two, so they call no further Python function.
        self.watch_hidden_calls = partial(set_mark, connection)  # type: ignore[method-assign]
        self.has_hidden_calls = partial(lacks_mark, connection)  # type: ignore[method-assign]
        self._is_suspended = False
        #: Transactions that the library begins after the branch are read-only, so unguarded cursors cannot write.
        self.has_seal = False
        self.renew()

    def renew(self) -> None:
        connection = self._connection
        self._read_only: bool | None = connection.readonly
        if self._cursor_class is None or connection.cursor_factory is not self._cursor_class:
            # The class of the connection may have a default other than its cursor_factory.
            is_guarded = isinstance(connection, GuardedConnection) and self.allows_hidden_calls
            with extensions.connection.cursor(connection) if is_guarded else connection.cursor() as cursor:
                connection.cursor_factory = self._cursor_class = guard_cursors(type(cursor), True)

    def is_autocommit(self) -> bool:
        return bool(self._connection.autocommit)

    def set_idle_autocommit(self, is_on: bool) -> None:
        set_autocommit(self._connection, is_on)

    def needs_guard_from_begin(self) -> bool:
        return not self._can_be_ordinary or self._connection._gavel_has_lent_handle

    def has_library_transaction(self) -> bool:
        return get_library_status(self._connection) == extensions.STATUS_BEGIN

    def suspend_autocommit(self) -> None:
        """Within `with connection`, the library begins a transaction in autocommit mode too."""
        try:
            self._is_suspended = True
            extensions.connection.__enter__(self._connection)
        except Error:  # The connection is closed, or the program has entered it.
            self._is_suspended = False

    def resume_autocommit(self) -> None:
        if self._is_suspended:
            try:
                extensions.connection.__exit__(self._connection, Error, None, None)
            except Error:  # The server rolls back, and the next use reports the loss.
                self._connection.close()
            self._is_suspended = False

    def seal(self) -> None:
        """Follows a call that has ended the branch. `begin` cannot seal a transaction that is open already."""
        connection = self._connection
        if not connection.autocommit:
            if not self.has_seal:
                self._read_only = connection.readonly
            connection.readonly = self.has_seal = True

    def blocks_greenlets(self) -> bool:
        return has_greenlets() and extensions.get_wait_callback() is None

    def status(self) -> Status:
        return Status.CLOSED if self._connection.closed else _STATUSES[self._connection.get_transaction_status()]

    async def begin(self) -> list[str]:
        connection = self._connection
        if self.status() is not Status.IDLE:
            return []
        await self.reset()
        if connection.autocommit:
            level = _LEVELS.get(connection.isolation_level)
            return [f"BEGIN ISOLATION LEVEL {level}" if level else "BEGIN"]
        setting = connection.get_parameter_status
        default = "on" in (setting("default_transaction_read_only"), setting("in_hot_standby"))
        read_only = default if self._read_only is None else self._read_only
        connection.readonly = self.has_seal = True
        return [f"SET TRANSACTION READ {'ONLY' if read_only else 'WRITE'}"]

    async def execute(self, statements: Sequence[str]) -> str:
        with extensions.cursor(self._connection) as cursor:
            cursor.execute("; ".join(statements))
            return str(cursor.statusmessage)

    async def fetch(self, statements: Sequence[str]) -> Row:
        with extensions.cursor(self._connection) as cursor:
            cursor.execute("; ".join(statements))
            return [value or "" for value in cursor.fetchall()[0]]

    def get_plans(self) -> PlanCache:
        return self._plans

    async def set_guard(self, statements: Sequence[str]) -> bool:
        return await self._plans.open_branch(self, statements, super().set_guard)

    async def undo_begin(self) -> None:
        if get_library_status(self._connection) == extensions.STATUS_READY:
            await super().undo_begin()
        else:  # The library must send its BEGIN again.
            extensions.connection.rollback(self._connection)

    def get_announced_pid(self) -> int:
        return int(self._connection.get_backend_pid())

    async def submit(self, statement: str) -> None:
        with self._connection.cursor() as cursor:
            cursor.execute(statement)

    async def commit(self, statements: Sequence[str]) -> None:
        connection = self._connection
        if statements or connection.notices != [] or get_library_status(connection) == extensions.STATUS_READY:
            if not await self._send_commit(statements):
                return
        else:  # An ordinary transaction skips the recording.
            extensions.connection.commit(connection)
            if not (connection.notices and _drop_logs(connection.notices)):
                return
        # A notice's text does not show its source. In the next transaction, only the wait for a standby can warn.
        try:
            await self.execute(["BEGIN", AWAIT_STANDBY] if self._connection.autocommit else [AWAIT_STANDBY])
            warnings = await self._send_commit([])
        except Error as error:  # It must not look like a rejected COMMIT.
            raise NotReplicatedError(str(error)) from error
        if warnings:
            raise NotReplicatedError(warnings[0])

    async def commit_and_fetch(self, statements: Sequence[str], query: str) -> Row:
        with self._record_notices() as notices:
            row = await self.fetch([*statements, "COMMIT", query])
        if warnings := _drop_logs(notices):  # A notice's text does not show its source.
            raise NotReplicatedError(warnings[0])
        return row

    async def _send_commit(self, statements: Sequence[str]) -> list[str]:
        """Returns the notices of the message that has the COMMIT."""
        if not self.has_library_transaction():
            with self._record_notices() as notices:
                await self.execute([*statements, "COMMIT"])
        else:
            if statements:
                await self.execute(statements)
            with self._record_notices() as notices:
                extensions.connection.commit(self._connection)
        return _drop_logs(notices)

    @contextlib.contextmanager
    def _record_notices(self) -> Iterator[list[str]]:
        """Yields the notices of a block. The program gets them too."""
        notices: list[str] = []
        before, self._connection.notices = self._connection.notices, notices
        try:
            yield notices
        finally:
            self._connection.notices = before
            for text in notices:
                before.append(text)
            if notices and isinstance(before, list):
                del before[:-_MAX_NOTICES]

    async def prepare(self, request: PrepareRequest, *, should_pause: bool) -> PrepareResult:
        if not should_pause or self.blocks_greenlets():
            return await self._send_prepare(request)
        # The library cannot send a statement without waiting for its result.
        future: Future[PrepareResult] | None = None
        try:
            future = run_in_thread(run_blocking, self._send_prepare(request))
            await pause()
            return future.result()
        finally:
            if future is None or not future.done():  # The thread must not prepare the connection's next transaction.
                self.disconnect()
                self.close()

    async def _send_prepare(self, request: PrepareRequest) -> PrepareResult:
        rest = [_SEND_SEPARATOR, CLOSE_GUARD, request.statement, READ_RESULT]
        notices: list[str] = []
        before, self._connection.notices = self._connection.notices, notices
        try:
            row = await send_with_check(request, self._plans, lambda first: self.fetch([*first, *rest]))
        finally:
            self._connection.notices = before
        separator = next((i for i, text in enumerate(notices) if f"{_SEPARATOR}\n" in text), -1)
        for text in notices[: max(separator, 0)]:
            before.append(text)
        # PREPARE restores client_min_messages, so READ_RESULT may add messages of lower levels.
        return parse_result(row, _drop_logs(notices[separator + 1 :]))

    async def reset(self) -> None:
        connection = self._connection
        if get_library_status(connection) == extensions.STATUS_READY:
            if self.status() is not Status.IDLE:
                await self.execute(["ROLLBACK"])
        else:
            # The library has not noticed a PREPARE, and would send no BEGIN before the next statement. Its ROLLBACK
            # alone would put a warning into the server's log.
            if self.status() is Status.IDLE:
                await self.execute(["BEGIN"])
            connection.rollback()
        if self.has_seal:
            connection.readonly, self.has_seal = self._read_only, False

    def native_error(self, aborted: Aborted) -> Exception:
        from psycopg2 import errors  # Versions that are too old lack the module.

        if isinstance(aborted.__cause__, Error):
            return aborted.__cause__
        try:
            return errors.lookup(aborted.sqlstate)(str(aborted))
        except KeyError:
            return psycopg2.OperationalError(str(aborted))

    def cancel(self) -> None:
        self._connection.cancel()

    def disconnect(self) -> None:
        with contextlib.suppress(OSError, Error):  # It is closed already.
            shut_down(self._connection.fileno())

    def close(self) -> None:
        # close() would wait for a running statement.
        if self.status() is Status.ACTIVE:
            self.disconnect()
        self._connection.close()

    def is_running_unguarded(self) -> bool:
        return self.status() is Status.ACTIVE

    async def is_sealed(self) -> bool:
        return self.has_seal and not self.may_lose_cursor and await self.fetch(["SHOW transaction_read_only"]) == ["on"]

    def proves_rollback(self) -> bool:
        # The library knows of the end, so it was rollback(), or a commit() that the guard's cursor made fail.
        return (
            self.has_seal
            and not self.may_lose_cursor
            and get_library_status(self._connection) == extensions.STATUS_READY
        )
