"""psycopg2. Its connection is a type of C whose methods cannot be replaced, so the guard is in the cursors.

The guard of a plain connection sees neither commit() and rollback(), nor cursors that were made before the first join
or with a `cursor_factory` argument. gavel.psycopg2.Connection has no such gaps.
"""

from __future__ import annotations

import contextlib
import functools
import weakref
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from typing import Any

import psycopg2
from psycopg2 import Error, extensions

from .._branch.driver import Status, shut_down
from .._errors import Aborted
from .._postgres.branch_sql import AWAIT_STANDBY, CLOSE_GUARD
from .._postgres.driver import NotReplicatedError, PostgresDriver, PrepareRequest, PrepareResult, Row
from .._postgres.guard import Kind, intercept, note_hidden_reads
from .._postgres.opening import Lead, list_executions, read_lead
from .._postgres.plans import PlanCache
from .._postgres.prepare_message import READ_RESULT, parse_result, send_with_check
from .._tasks import pause, run_blocking, run_in_thread
from .._threads import has_greenlets
from .compatibility import require_version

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

# libpq keeps the text of a connection's last error until its next call. That is the only trace of a hidden SET.
_MARK = "gavel's mark"

_plans: weakref.WeakKeyDictionary[object, PlanCache] = weakref.WeakKeyDictionary()


def _drop_logs(notices: list[str]) -> list[str]:
    return [text for text in notices if not text.startswith(("LOG:", "DEBUG:"))]


def _set_mark(connection: Any) -> None:
    """Causes an error within libpq. Nothing is sent."""
    with contextlib.suppress(Error):
        extensions.encrypt_password("", "", connection, _MARK)


def _has_mark(connection: Any) -> bool:
    return _MARK in (connection.info.error_message or "")


class GuardedConnection:
    """Marks gavel.psycopg2.Connection."""


class Psycopg2Driver(PostgresDriver):
    has_hidden_fetches = True

    def __init__(self, connection: Any) -> None:
        super().__init__(connection)
        require_version("psycopg2", psycopg2.__version__.split()[0], "2.8")  # type: ignore[attr-defined]
        if connection.async_:
            raise TypeError("an asynchronous connection of psycopg2 cannot join: use psycopg 3 or asyncpg")
        self._connection = connection
        self._plans = _plans.get(connection) or _plans.setdefault(connection, PlanCache())
        self.allows_hidden_calls = not isinstance(connection, GuardedConnection)
        # Transactions that the library begins after the branch are read-only, so unguarded cursors cannot write.
        self._sealed = False
        self.renew()

    def renew(self) -> None:
        connection = self._connection
        self._read_only: bool | None = connection.readonly
        with connection.cursor() as cursor:
            # The class of the connection may have a default other than its cursor_factory.
            base: type = type(cursor)
        connection.cursor_factory = guard_cursors(base)

    def is_autocommit(self) -> bool:
        return bool(self._connection.autocommit)

    def set_idle_autocommit(self, is_on: bool) -> None:
        self._connection.autocommit = is_on

    def needs_guard_from_begin(self) -> bool:
        return True  # A cursor's constructor, as in DictCursor(connection), calls no method of the connection.

    def blocks_greenlets(self) -> bool:
        return has_greenlets() and extensions.get_wait_callback() is None

    def status(self) -> Status:
        return Status.CLOSED if self._connection.closed else Status(self._connection.get_transaction_status())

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
        connection.readonly = self._sealed = True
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
        if self._connection.status == extensions.STATUS_READY:
            await super().undo_begin()
        else:  # The library must send its BEGIN again.
            extensions.connection.rollback(self._connection)

    def get_announced_pid(self) -> int:
        return int(self._connection.get_backend_pid())

    async def submit(self, statement: str) -> None:
        with self._connection.cursor() as cursor:
            cursor.execute(statement)

    async def commit(self, statements: Sequence[str]) -> None:
        if not await self._send_commit(statements):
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
        if self._connection.status == extensions.STATUS_READY:  # The library has not begun this transaction.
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
        if connection.status == extensions.STATUS_READY:
            if self.status() is not Status.IDLE:
                await self.execute(["ROLLBACK"])
        else:
            # The library has not noticed a PREPARE, and would send no BEGIN before the next statement. Its ROLLBACK
            # alone would put a warning into the server's log.
            if self.status() is Status.IDLE:
                await self.execute(["BEGIN"])
            connection.rollback()
        if self._sealed:
            connection.readonly, self._sealed = self._read_only, False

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

    def watch_hidden_calls(self) -> None:
        if self.allows_hidden_calls:
            _set_mark(self._connection)

    def has_hidden_calls(self) -> bool:
        return self.allows_hidden_calls and not _has_mark(self._connection)

    def is_running_unguarded(self) -> bool:
        return self.status() is Status.ACTIVE

    async def is_sealed(self) -> bool:
        return self._sealed and not self.may_lose_cursor and await self.fetch(["SHOW transaction_read_only"]) == ["on"]

    def proves_rollback(self) -> bool:
        # The library knows of the end, so it was rollback(), or a commit() that the guard's cursor made fail.
        return self._sealed and not self.may_lose_cursor and self._connection.status == extensions.STATUS_READY


def call_guarded(
    connection: Any,
    call: Callable[[], Any],
    kind: Kind = Kind.STATEMENT,
    *,
    lead: Callable[[], Lead] = Lead,
    cursor: Any = None,
) -> Any:
    """Makes a call of the library under the guard."""

    async def send() -> Any:
        return call()

    return run_blocking(
        intercept(connection, send, kind, lead=lead, read_tag=lambda _: getattr(cursor, "statusmessage", None))
    )


def _read_lead(cursor: Any, method: str, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Lead:
    query = args[0] if args else kwargs.get("query", kwargs.get("sql"))
    parameters = args[1] if args[1:] else kwargs.get("vars", kwargs.get("vars_list"))
    if method == "callproc" and str(query).lower().endswith("set_config"):
        return Lead("SELECT set_config($1, $2, $3)", executions=[parameters])
    if method not in ("execute", "executemany", "copy_expert") or not query:
        return Lead()

    def render(params: Any) -> str:
        return str(cursor.mogrify(query, params).decode(extensions.encodings[cursor.connection.encoding], "replace"))

    lead = read_lead(render(None), has_placeholders=method == "executemany")
    if method == "execute" and lead.statements:
        return read_lead(render(parameters))
    lead.executions = list_executions(parameters, is_batch=method == "executemany")
    return lead


class _GuardedCursor:
    """Marks the classes that `guard_cursors` makes."""


@functools.lru_cache(maxsize=256)
def guard_cursors(base: type) -> type:
    """Returns a subclass of a cursor class, whose statements pass the guard."""
    if issubclass(base, _GuardedCursor):
        return base

    def guard(name: str) -> Callable[..., Any]:
        def method(self: Any, *args: Any, **kwargs: Any) -> Any:
            if self.name:
                note_hidden_reads(self.connection)
            call = functools.partial(getattr(base, name), self, *args, **kwargs)
            lead = functools.partial(_read_lead, self, name, args, kwargs)
            return call_guarded(self.connection, call, lead=lead, cursor=self)

        return method

    def mogrify(self: Any, *args: Any, **kwargs: Any) -> Any:
        had_mark = _has_mark(self.connection)
        try:
            return base.mogrify(self, *args, **kwargs)  # type: ignore[attr-defined]
        finally:
            if had_mark:
                _set_mark(self.connection)  # Quoting removes it.

    names = ("execute", "executemany", "callproc", "copy_from", "copy_to", "copy_expert")
    return type(base.__name__, (base, _GuardedCursor), {"mogrify": mogrify, **{name: guard(name) for name in names}})
