"""psycopg 3, blocking and for asyncio. Each of its operations is a generator that passes `Connection.wait`."""

from __future__ import annotations

import asyncio
import contextlib
import sys
import weakref
from collections.abc import AsyncIterator, Generator, Iterator, Sequence
from dataclasses import replace
from functools import cache, partial
from typing import Any

import psycopg
from psycopg import AsyncConnection, Error, errors, generators, pq, sql, waiting

from ..._branch.driver import ENDED, Status, shut_down, unjoined_checks
from ..._errors import Aborted
from ..._postgres.branch_sql import CLOSE_GUARD, DECLARE_GUARD, POSITION, STANDBY_WAIT_ROUTINE
from ..._postgres.driver import NotReplicatedError, PostgresDriver, PrepareRequest, PrepareResult, Row
from ..._postgres.guard import Kind, intercept
from ..._postgres.opening import Lead, list_executions, read_lead
from ..._postgres.ordinary import UnguardedBranch
from ..._scope import get_claim_by_id, list_entered
from ..._tasks import pause, run_blocking, run_to_end
from ..._threads import has_greenlets
from ..compatibility import PrivateNames, is_called_by_program, require_version
from .plans import PsycopgPlans

# Indexing is much faster than calling the enum.
_STATUSES = tuple(Status)
_FATAL_ERROR = pq.ExecStatus.FATAL_ERROR
_ACCESS_MODES = {None: [], True: ["READ ONLY"], False: ["READ WRITE"]}
_DEFERRABLE_MODES = {None: [], True: ["DEFERRABLE"], False: ["NOT DEFERRABLE"]}

_CONNECTION = PrivateNames(
    "psycopg",
    "wait",
    "_autocommit",
    "_commit_gen",
    "_rollback_gen",
    "_num_transactions",
    "_pipeline",
    optional=["_set_", "_close_gen", "_set_autocommit_gen", "_executemany"],
)
# The guard recognizes these generators by their names, and reads their arguments.
_CURSOR = PrivateNames(
    "psycopg", "_execute_gen(query, params)", "_stream_send_gen(query, params)",
    "_executemany_gen_pipeline(query, params_seq)", "_executemany_gen_no_pipeline(query, params_seq)",
)  # fmt: skip
_BLOCK_CLASS = PrivateNames("psycopg", "_enter_gen", "_exit_gen")
_BLOCK = PrivateNames("psycopg", "_outer_transaction")
_PIPELINE = PrivateNames("psycopg", "_sync_gen")

_OPERATIONS_WITH_TEXT = {*_CURSOR.required, *_BLOCK_CLASS.required}
_MODE_OPERATIONS = ("_commit_gen", "_rollback_gen", "_set_autocommit_gen")
_KINDS = {"_commit_gen": Kind.COMMIT, "_rollback_gen": Kind.ROLLBACK, "_exit_gen": Kind.CLEANUP}


class PsycopgDriver(PostgresDriver):
    def __init__(self, connection: Any) -> None:
        super().__init__(connection)
        require_version("psycopg", psycopg.__version__, "3.1")
        if "wait" not in vars(connection):
            _require_private_names(connection)
        if not connection.closed and connection.pgconn.pipeline_status:
            raise ValueError("a connection in pipeline mode cannot join: join it first, then enter pipeline()")
        # `needs_guard_from_begin` may count the references to pgconn, so no driver keeps one.
        self._connection, self._fields = connection, vars(connection)
        self.asynchronous = isinstance(connection, AsyncConnection)
        self._loop: asyncio.AbstractEventLoop | None = None
        self.is_enclosed = connection._num_transactions > 0
        if "wait" not in vars(connection):
            connection.wait = (_AsyncWait if self.asynchronous else _BlockingWait)(connection)
        elif not isinstance(connection.wait, _Wait):
            raise TypeError("another library has replaced `wait` of the connection: join one without it")
        self._plans: PsycopgPlans = connection.wait.plans

    def status(self) -> Status:
        pgconn = self._fields["pgconn"]
        status = _STATUSES[pgconn.transaction_status]
        return Status.ACTIVE if pgconn.pipeline_status and status not in ENDED else status

    def blocks_greenlets(self) -> bool:
        """The library chooses its wait function at its import, which may precede the patch."""
        return has_greenlets() and not self.asynchronous and waiting.wait is getattr(waiting, "wait_c", None)

    def is_autocommit(self) -> bool:
        return bool(self._connection._autocommit)

    def set_idle_autocommit(self, is_on: bool) -> None:
        self._connection._autocommit = is_on  # The public setter runs a whole operation to check the status.

    def needs_guard_from_begin(self) -> bool:
        """A connection that was not watched from its creation may have lent pgconn, so it counts the references."""
        fields = self._fields
        if "_gavel_has_lent_pgconn" not in fields:
            watch_pgconn(self._connection)
            fields["_gavel_has_lent_pgconn"] = fields["_gavel_counts_references"] = True
        if fields["_gavel_has_lent_pgconn"] and fields.get("_gavel_counts_references"):
            fields["_gavel_has_lent_pgconn"] = _is_pgconn_shared(fields)
        return bool(fields["_gavel_has_lent_pgconn"])

    def guard_before_lending(self, branch: UnguardedBranch) -> None:
        """Guards an ordinary transaction, because the program is about to get pgconn."""
        status = self.status()
        if not self.asynchronous and status is not Status.ACTIVE:
            with branch.mutex:
                run_blocking(branch.adopt())
            return
        branch.scope.is_ordinary = False  # The next call adopts it.
        if status is (Status.OPEN if branch.has_begun else Status.IDLE) and not branch.has_early_guard:
            # An attribute cannot await. This blocks the event loop once in the life of the connection.
            begin = [] if branch.has_begun else [self._build_begin()]
            branch.has_begun = branch.has_early_guard = True
            self._fields["_gavel_counts_references"] = False  # All later transactions have their guard from BEGIN.
            self._fields["pgconn"].exec_("; ".join([*begin, DECLARE_GUARD]).encode())  # The adoption checks it.

    async def begin(self) -> list[str]:
        if self.asynchronous:
            self._loop = asyncio.get_running_loop()
        return [self._build_begin()] if self.status() is Status.IDLE else []

    @contextlib.asynccontextmanager
    async def interpose(self) -> AsyncIterator[None]:
        connection = self._connection
        if not connection.pgconn.pipeline_status:
            yield
            return
        await self._run_operation(connection._pipeline._sync_gen())
        connection.pgconn.exit_pipeline_mode()
        try:
            yield
        finally:
            if self.status() not in (Status.CLOSED, Status.ACTIVE):
                connection.pgconn.enter_pipeline_mode()

    @contextlib.asynccontextmanager
    async def pause_call(self) -> AsyncIterator[None]:
        """The library holds the connection's lock around each operation with a text."""
        lock = self._connection.lock
        lock.release()
        try:
            yield
        finally:  # The library releases the lock after a cancellation too.
            await run_to_end(lock.acquire(), lambda: None) if self.asynchronous else lock.acquire()

    @contextlib.asynccontextmanager
    async def exclude_calls(self) -> AsyncIterator[None]:
        lock = self._connection.lock
        await lock.acquire() if self.asynchronous else lock.acquire()
        try:
            yield
        finally:
            lock.release()

    async def execute(self, statements: Sequence[str]) -> str:
        return str(((await self._send_query(statements))[-1].command_status or b"").decode())

    async def fetch(self, statements: Sequence[str]) -> Row:
        return _read_row((await self._send_query(statements))[-1])

    def get_plans(self) -> PsycopgPlans:
        return self._plans

    async def set_guard(self, statements: Sequence[str]) -> bool:
        return await self._plans.open_branch(self, statements, self._send_guard)

    async def set_late_guard(self, statements: Sequence[str]) -> None:
        await self._plans.open_branch(self, statements, self.execute)

    async def _send_guard(self, statements: Sequence[str]) -> bool:
        return not (await self._send_query(statements))[-1].get_value(0, 0).startswith(b"read ")

    def get_announced_pid(self) -> int:
        return int(self._fields["pgconn"].backend_pid)

    async def submit(self, statement: str) -> None:
        cursor = self._connection.execute(statement, prepare=False)
        if self.asynchronous:
            await cursor

    async def commit(self, statements: Sequence[str]) -> None:
        with self._require_standby():
            await self._send_query([*statements, "COMMIT"])

    async def commit_and_fetch(self, statements: Sequence[str], query: str) -> Row:
        with self._require_standby():
            return await self.fetch([*statements, "COMMIT", query])

    @contextlib.contextmanager
    def _require_standby(self) -> Iterator[None]:
        warnings: list[str] = []

        def collect(notice: errors.Diagnostic) -> None:
            if notice.source_function == STANDBY_WAIT_ROUTINE:
                warnings.append(notice.message_primary or "")

        self._connection.add_notice_handler(collect)
        try:
            yield
        finally:
            self._connection.remove_notice_handler(collect)
        if warnings:
            raise NotReplicatedError(warnings[0])

    async def prepare(self, request: PrepareRequest, *, should_pause: bool) -> PrepareResult:
        warnings: list[str] = []

        def collect(notice: errors.Diagnostic) -> None:
            if notice.severity_nonlocalized == "WARNING" and not notice.context:  # A trigger's warning has a context.
                warnings.append(notice.message_primary or "")

        plans = self._plans

        async def send(first: list[str]) -> Any:
            position = plans.rewrite(POSITION)
            if not (plans.was_used or first[-1].startswith("EXECUTE")):  # A missing plan must fail before the PREPARE.
                position = POSITION
            return await self._send_query([*first, CLOSE_GUARD, request.statement, position], should_pause=should_pause)

        if request.mark_index is not None and not plans.was_used:  # A second message would lack the mark's result.
            plans.forget_identity()
        self._connection.add_notice_handler(collect)
        try:
            # The library notices a DEALLOCATE ALL within the branch, and the opening notices an earlier loss.
            results = await plans.send_with_check(request, send, has_plans=plans.was_used)
        finally:
            self._connection.remove_notice_handler(collect)
        mark = "" if request.mark_index is None else _read_row(results[request.mark_index])[0]
        return PrepareResult(_read_row(results[-4]), _read_row(results[-1])[0], warnings, mark)

    def is_clean(self) -> bool:
        return self.status() is Status.IDLE and not (self._connection._num_transactions or self._connection._pipeline)

    async def reset(self) -> None:
        connection = self._connection
        # The guard may have refused the end of an inner block, and the library rolls back only outside of all blocks.
        connection._num_transactions = 0
        await self._run_operation(connection._rollback_gen())

    def native_error(self, aborted: Aborted) -> Exception:
        if isinstance(aborted.__cause__, Error):
            return aborted.__cause__
        try:
            return errors.lookup(aborted.sqlstate)(str(aborted))
        except KeyError:
            return errors.OperationalError(str(aborted))

    def cancel(self) -> None:
        if not hasattr(self._connection, "cancel_safe"):  # before 3.2
            self._connection.cancel()
        elif self._loop is not None:
            asyncio.run_coroutine_threadsafe(self._connection.cancel_safe(), self._loop).result()
        else:
            self._connection.cancel_safe()

    def disconnect(self) -> None:
        with contextlib.suppress(OSError, Error):  # It is closed already.
            shut_down(self._connection.fileno())

    def close(self) -> None:
        # A pool may have made close() return the connection to it.
        self._fields["pgconn"].finish()

    def _build_begin(self) -> str:
        connection, words = self._connection, ["BEGIN"]
        if connection.isolation_level is not None:
            words += ["ISOLATION LEVEL", *connection.isolation_level.name.split("_")]
        words += _ACCESS_MODES[connection.read_only] + _DEFERRABLE_MODES[connection.deferrable]
        return " ".join(words)

    async def _run_operation(self, operation: Generator[Any, Any, Any]) -> Any:
        result = type(self._connection).wait(self._connection, operation)  # It bypasses the guard.
        return await result if self.asynchronous else result

    async def _send_query(self, statements: Sequence[str], *, should_pause: bool = False) -> Any:
        """Sends one message. A cursor would apply the program's row factory and prepare_threshold, and would wait for
        the connection's lock, which is held during a restart.
        """
        pgconn, text = self._fields["pgconn"], "; ".join(statements)
        pgconn.send_query(text.encode("ascii" if text.isascii() else self._connection.info.encoding))
        if should_pause:
            await pause()
        results = await self._run_operation(generators.execute(pgconn))
        for result in results:
            if result.status == _FATAL_ERROR:
                raise errors.error_from_result(result, encoding=self._connection.info.encoding)
        return results


def _require_private_names(connection: Any) -> None:
    is_async = isinstance(connection, AsyncConnection)
    block = psycopg.AsyncTransaction if is_async else psycopg.Transaction
    _CONNECTION.require(connection)
    _CURSOR.require(psycopg.AsyncCursor if is_async else psycopg.Cursor)
    _PIPELINE.require(psycopg.AsyncPipeline if is_async else psycopg.Pipeline)
    _BLOCK_CLASS.require(block)
    _BLOCK.require(block(connection))


def _is_pgconn_shared(fields: dict[str, Any]) -> bool:
    """Reports whether anything except its connection may refer to a pgconn. A cursor counts too."""
    count, unshared = getattr(sys, "getrefcount", None), {"pgconn": object()}
    return count is None or count(fields["pgconn"]) > count(unshared["pgconn"])


def watch_pgconn(connection: Any) -> None:
    """Records from now on whether the program takes pgconn."""
    if not hasattr(connection, "_gavel_has_lent_pgconn"):
        connection.__class__, connection._gavel_has_lent_pgconn = _derive_watched_class(connection.__class__), False


@cache
def _derive_watched_class(base: Any) -> Any:
    def get_pgconn(connection: Any) -> Any:
        caller = sys._getframe(1)
        if caller.f_globals.get("__package__") != "psycopg" and is_called_by_program(caller):
            connection._gavel_has_lent_pgconn = True
            claim = get_claim_by_id(id(connection))
            if isinstance(claim, UnguardedBranch) and isinstance(claim.driver, PsycopgDriver):
                claim.driver.guard_before_lending(claim)
        return connection.__dict__["pgconn"]

    pgconn = property(get_pgconn, lambda connection, value: vars(connection).update(pgconn=value))
    return type(base.__name__, (base,), {"__module__": base.__module__, "pgconn": pgconn})


def _read_row(result: Any) -> Row:
    return [(result.get_value(0, i) or b"").decode() for i in range(result.nfields)]


class _Wait:
    """Stands for `wait` of one connection, from its first join on."""

    def __init__(self, connection: Any) -> None:
        # A strong reference would keep a connection open that the program has dropped.
        self._connection = weakref.ref(connection)
        self.plans = PsycopgPlans(connection)

    async def _intercept_operation(self, operation: Any, *args: Any, **kwargs: Any) -> Any:
        connection: Any = self._connection()

        async def send() -> Any:
            result = type(connection).wait(connection, operation, *args, **kwargs)
            return await result if isinstance(self, _AsyncWait) else result

        name, pgconn = getattr(operation, "__name__", ""), connection.pgconn
        kind = _KINDS.get(name, Kind.STATEMENT)
        if kind is Kind.ROLLBACK and pgconn.transaction_status == Status.IDLE:
            return await send()  # It does nothing.
        is_busy = pgconn.transaction_status == Status.ACTIVE and not pgconn.pipeline_status
        if kind is Kind.STATEMENT and is_busy and name not in _OPERATIONS_WITH_TEXT:
            return await intercept(connection, send, Kind.CLEANUP, lead=None)  # It is the rest of a COPY or stream.
        is_pipeline = "Pipeline." in getattr(operation, "__qualname__", "")
        if name != "_execute_gen" and isinstance(claim := get_claim_by_id(id(connection)), UnguardedBranch):
            is_batch = claim.allows_pipelines and (is_pipeline or name.startswith("_executemany"))
            if is_batch:
                kind = Kind.STATEMENT
            else:  # The connection could be busy when the transaction needs its guard.
                await claim.adopt()
        if is_pipeline:
            return await intercept(connection, send, kind, lead=None)  # It sends what the guard has seen.
        # Until a generator starts, its variables are its arguments.
        arguments = dict(operation.gi_frame.f_locals) if name in _OPERATIONS_WITH_TEXT else {}
        lead, read_tag = partial(_read_lead, name, arguments), partial(_read_tag, arguments.get("self"))
        is_work = not name.startswith(("_set_", "_close_gen"))  # Modes and the close of a cursor change no data.
        query = arguments.get("query")
        return await intercept(connection, send, kind, lead=lead, read_tag=read_tag, is_work=is_work, query=query)


def _read_tag(cursor: Any, _: object) -> str | None:
    return getattr(cursor, "statusmessage", None)


def _read_lead(name: str, arguments: dict[str, Any]) -> Lead:
    if not arguments:
        return Lead()
    if name == "_exit_gen" and arguments["self"]._outer_transaction:
        return Lead("ROLLBACK")  # It may also be a COMMIT.
    if name in ("_enter_gen", "_exit_gen"):
        # The library names the savepoint, so these cannot be sent again.
        return replace(read_lead("SAVEPOINT" if name == "_enter_gen" else "ROLLBACK TO"), is_literal=False)
    cursor, query, params = arguments["self"], arguments["query"], arguments.get("params")
    if isinstance(query, bytes):
        text = query.decode(cursor.connection.info.encoding, "replace")
    elif isinstance(query, (str, sql.Composable)):
        text = query if isinstance(query, str) else query.as_string(cursor)
    else:
        text = sql.as_string(query, cursor) if hasattr(sql, "as_string") else ""  # It is a template string.
    lead = read_lead(text, has_placeholders=params is not None or "params_seq" in arguments)
    if params is not None and hasattr(cursor, "mogrify") and lead.statements:
        return read_lead(cursor.mogrify(query, params))
    lead.executions = list_executions(arguments.get("params_seq", params), is_batch="params_seq" in arguments)
    return lead


class _BlockingWait(_Wait):
    def __call__(self, operation: Any, *args: Any, **kwargs: Any) -> Any:
        """Most calls need no guard, and skip the coroutines of `intercept`."""
        connection: Any = self._connection()
        claim, entered, name = get_claim_by_id(id(connection)), list_entered(), getattr(operation, "__name__", "")
        if claim is None and not entered:
            if name in _MODE_OPERATIONS or (name == "_execute_gen" and connection not in unjoined_checks):
                return type(connection).wait(connection, operation, *args, **kwargs)
        elif name == "_execute_gen" and type(claim) is UnguardedBranch and (not entered or entered == (claim.scope,)):
            arguments = operation.gi_frame.f_locals
            cursor, text = arguments["self"], arguments["query"]
            with claim.mutex:
                if claim.admit_query(text):
                    try:
                        result = type(connection).wait(connection, operation, *args, **kwargs)
                    except BaseException as error:
                        claim.record_failure(None, error)
                        raise
                    claim.record_success(None, None if claim.has_written or text[0] == "S" else cursor.statusmessage)
                    return result
        return run_blocking(self._intercept_operation(operation, *args, **kwargs))


class _AsyncWait(_Wait):
    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        return self._intercept_operation(*args, **kwargs)
