"""asyncpg. Connections, prepared statements and cursors all send through the connection's protocol object."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import sys
import weakref
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any

from .._branch.driver import Status
from .._errors import Aborted, is_from_function
from .._postgres.branch_sql import CLOSE_GUARD, KEEPS_SNAPSHOT, STANDBY_WAIT_ROUTINE
from .._postgres.driver import NotReplicatedError, PostgresDriver, PrepareRequest, PrepareResult, Row
from .._postgres.guard import Send, intercept
from .._postgres.opening import Lead, list_executions, read_lead
from .._postgres.plans import PlanCache
from .._postgres.prepare_message import READ_RESULT, parse_result, send_with_check
from .._scope import is_claimed
from .compatibility import PrivateNames, require_version

# The methods of the protocol that make the server work.
_OPERATIONS = ("query", "prepare", "bind", "execute", "bind_execute", "bind_execute_many", "copy_in", "copy_out")

_CONNECTION = PrivateNames(
    "asyncpg", "_protocol", "_top_xact", "_cancel", "_get_statement", "_pool_release_ctr", optional=["_reset_query"]
)
_PROTOCOL = PrivateNames("asyncpg", "_wait_for_cancellation", *_OPERATIONS)
_PROXY = PrivateNames("asyncpg", "_con")
POOL = PrivateNames("asyncpg", "_acquire")


class AsyncpgDriver(PostgresDriver):
    asynchronous = True
    trusts_rollback_tag = True
    can_fetch_plan = False

    def __init__(self, connection: Any) -> None:
        super().__init__(connection)
        require_version("asyncpg", sys.modules["asyncpg"].__version__, "0.22")
        _CONNECTION.require(connection)
        if connection.is_closed():
            raise ValueError("the connection is closed")
        self._connection = connection
        self._releases: int = connection._pool_release_ctr
        self._block: object = None
        if not isinstance(connection._protocol, _GuardedProtocol):
            _PROTOCOL.require(connection._protocol)
            connection._protocol = _GuardedProtocol(connection)
        self._protocol: _GuardedProtocol = connection._protocol
        with contextlib.suppress(RuntimeError):  # Without a loop, the branch refuses the connection.
            self._loop = asyncio.get_running_loop()

    def status(self) -> Status:
        if self._connection.is_closed():
            return Status.CLOSED
        return Status.OPEN if self._connection.is_in_transaction() else Status.IDLE

    def is_autocommit(self) -> bool:
        return True

    async def begin(self) -> list[str]:
        if self._connection._top_xact is None:
            # With it, the library makes savepoints of the program's transaction() blocks.
            self._block = self._connection._top_xact = self._connection.transaction()
        return ["BEGIN"] if self.status() is Status.IDLE else []

    async def execute(self, statements: Sequence[str]) -> str:
        return str(await self._protocol.send_directly("query", "; ".join(statements), None))

    async def submit(self, statement: str) -> None:
        await self._connection.execute(statement)

    async def fetch(self, statements: Sequence[str]) -> Row:
        # Only a statement that is sent alone returns rows.
        if statements[:-1]:
            await self.execute(statements[:-1])
        statement = await self._connection._get_statement(statements[-1], None)
        rows = await self._protocol.send_directly("bind_execute", statement, (), "", 0, False, None)
        return [value or "" for value in rows[0].values()]

    async def fetch_at_once(self, statements: Sequence[str]) -> Row:
        row = bytearray()

        async def receive(data: bytes) -> None:
            row.extend(data)

        # In a message of several statements, the library discards all rows except the output of COPY.
        message = "; ".join([*statements[:-1], f"COPY ({statements[-1]}) TO STDOUT"])
        await self._protocol.send_directly("copy_out", message, receive, None)
        return row.decode().removesuffix("\n").split("\t")

    def get_plans(self) -> PlanCache:
        return self._protocol.plans

    async def set_guard(self, statements: Sequence[str]) -> bool:
        return await self._protocol.plans.open_branch(self, statements, self._send_guard)

    async def set_late_guard(self, statements: Sequence[str]) -> None:
        await self._protocol.plans.open_branch(self, statements, self.execute)

    async def _send_guard(self, statements: Sequence[str]) -> bool:
        return await self.execute([*statements, KEEPS_SNAPSHOT]) == "SELECT 1"

    def get_announced_pid(self) -> int:
        return int(self._connection.get_server_pid())

    async def commit(self, statements: Sequence[str]) -> None:
        with self._require_standby():
            await self._send_commit(statements)

    async def commit_and_fetch(self, statements: Sequence[str], query: str) -> Row:
        with self._require_standby():
            return await self.fetch_at_once([*statements, "COMMIT", query])

    @contextlib.contextmanager
    def _require_standby(self) -> Iterator[None]:
        warnings: list[str] = []

        def collect(_: object, notice: Any) -> None:
            if notice.server_source_function == STANDBY_WAIT_ROUTINE:
                warnings.append(str(notice))

        self._connection.add_log_listener(collect)
        try:
            yield
        finally:
            self._connection.remove_log_listener(collect)
        if warnings:
            raise NotReplicatedError(warnings[0])

    async def _send_commit(self, statements: Sequence[str]) -> None:
        await self.execute([*statements, "COMMIT"])

    async def prepare(self, request: PrepareRequest, *, should_pause: bool) -> PrepareResult:
        warnings: list[str] = []

        def collect(_: object, notice: Any) -> None:
            if notice.severity_en == "WARNING" and not is_from_function(notice):
                warnings.append(str(notice))

        async def send(first: list[str]) -> Row:
            return await self.fetch_at_once([*first, CLOSE_GUARD, request.statement, READ_RESULT])

        self._connection.add_log_listener(collect)
        try:
            row = await send_with_check(request, self._protocol.plans, send)
        finally:
            self._connection.remove_log_listener(collect)
        return parse_result(row, warnings)

    async def reset(self) -> None:
        if self._connection._top_xact is self._block:
            self._connection._top_xact = None
        if self.status() is not Status.IDLE:
            await self.execute(["ROLLBACK"])

    async def drain(self) -> None:
        if not self._connection.is_closed():
            await self._protocol._wait_for_cancellation()

    def native_error(self, aborted: Aborted) -> Exception:
        base, cause = sys.modules["asyncpg"].PostgresError, aborted.__cause__
        error: Exception = cause if isinstance(cause, base) else base.new({"C": aborted.sqlstate, "M": str(aborted)})
        return error

    def cancel(self) -> None:
        async def request() -> None:
            if not self._connection.is_closed():
                await self._connection._cancel(asyncio.get_running_loop().create_future())

        asyncio.run_coroutine_threadsafe(request(), self._loop).result()

    def disconnect(self) -> None:
        with contextlib.suppress(RuntimeError):  # The loop is closed, so nothing waits.
            self._loop.call_soon_threadsafe(self.close)

    def close(self) -> None:
        if not self._connection.is_closed():
            self._connection.terminate()

    def is_returned(self) -> bool:
        return bool(self._connection._pool_release_ctr != self._releases)


def resolve_proxy(connection: Any) -> Any:
    """Returns the connection behind a pool's proxy, or None if that is back in its pool. Other objects pass through."""
    pool = sys.modules.get("asyncpg.pool")
    if pool is None or not isinstance(connection, pool.PoolConnectionProxy):
        return connection
    _PROXY.require(pool.PoolConnectionProxy)
    return connection._con


def create_driver(connection: Any) -> AsyncpgDriver:
    """Returns the driver of a connection, or of a pool's proxy for one."""
    connection = resolve_proxy(connection)
    if connection is None:
        raise ValueError("the connection is back in its pool: keep it until the transaction's block has ended")
    driver = AsyncpgDriver(connection)
    driver.is_enclosed = connection._top_xact is not None and not is_claimed(connection)
    return driver


class _GuardedProtocol:
    """Stands for the protocol of one connection, from its first join on."""

    def __init__(self, connection: Any) -> None:
        self._protocol = connection._protocol
        # A strong reference would keep a connection open that the program has dropped.
        self._connection = weakref.ref(connection)
        self._operations = 0
        self.plans = PlanCache()

    def __getattr__(self, name: str) -> Any:
        attribute = getattr(self._protocol, name)
        if name not in _OPERATIONS:
            return attribute

        def operation(*args: Any, **kwargs: Any) -> Any:
            statement = args[0] if args else kwargs.get("state")
            parameters = args[1] if args[1:] else kwargs.get("args")
            lead = None if name == "prepare" else partial(_read_lead, name, statement, parameters)
            send, is_work = partial(attribute, *args, **kwargs), statement not in ("COMMIT;", "ROLLBACK;")
            self._operations += 1
            if getattr(statement, "name", None) == "" and not hasattr(statement, "mark_unprepared"):
                send = partial(self._send_unnamed, send, statement, self._operations)
            read_tag = (lambda _: "ROLLBACK") if self._is_rollback_of_pool(statement) else _read_tag
            query = getattr(statement, "query", statement)
            return intercept(self._connection(), send, lead=lead, read_tag=read_tag, is_work=is_work, query=query)

        return operation

    def send_directly(self, name: str, *args: Any) -> Any:
        """Runs an operation of gavel below the guard, and below tracers that patch the library's classes."""
        self._operations += 1
        if method := getattr(type(self._protocol), name, None):
            return inspect.unwrap(method)(self._protocol, *args)
        return getattr(self._protocol, name)(*args)  # A proxy forwards the method.

    async def _send_unnamed(self, send: Send[Any], statement: Any, operations: int) -> Any:
        """Parses the statement again if the guard has replaced it. Newer versions of the library can do that."""
        if self._operations != operations:
            await self._protocol.prepare("", statement.query, None, state=statement, record_class=None)
        return await send()

    def _is_rollback_of_pool(self, statement: object) -> bool:
        """Reports whether the text is an older pool's ROLLBACK and reset. Its last tag hides the rollback."""
        if not (isinstance(statement, str) and statement.startswith("ROLLBACK;\n")):
            return False
        return statement.partition("\n")[2] == getattr(self._connection(), "_reset_query", None)


def _read_lead(operation: str, statement: Any, parameters: object) -> Lead:
    if isinstance(statement, str):
        return read_lead(statement)
    if statement.name == "" and hasattr(statement, "mark_unprepared"):
        statement.mark_unprepared()  # A statement of the guard may come first, and replace the unnamed one.
    lead = read_lead(statement.query)
    if operation.startswith("bind"):
        lead.executions = list_executions(parameters, is_batch=operation == "bind_execute_many")
    return lead


def _read_tag(result: Any) -> str | None:
    tag = result[1] if isinstance(result, tuple) else result
    if isinstance(tag, bytes):
        return tag.decode()
    return tag if isinstance(tag, str) else None
