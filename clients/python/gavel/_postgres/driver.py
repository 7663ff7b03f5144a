"""What a branch at PostgreSQL needs of a driver."""

from __future__ import annotations

import abc
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from typing import NamedTuple, Protocol

from .._branch.driver import Driver
from .branch_sql import AWAIT_WRITERS
from .quoting import Filled

#: The columns of a row, as text.
Row = Sequence[str]
SendMessage = Callable[[list[str]], Awaitable[Row]]


class PrepareRequest(NamedTuple):
    """A driver runs `setup`, CHECK, CLOSE_GUARD, `statement` and POSITION, and stops at the first error."""

    setup: list[str]
    #: The marker, the registered identity and the finisher.
    check_arguments: tuple[str, str, str]
    statement: str
    #: The index of the statement in `setup` that returns the mark, if there is one.
    mark_index: int | None


class PrepareResult(NamedTuple):
    check: Row
    position: str
    #: The warnings of PREPARE TRANSACTION.
    warnings: list[str]
    mark: str


class NotReplicatedError(Exception):
    """A COMMIT has succeeded, but its wait for a synchronous standby was cancelled. A failover may lose it."""


class Plans(Protocol):
    """What a marker needs of `PlanCache`."""

    async def send_planned(self, first: list[str], last: Filled, send: SendMessage) -> tuple[Row, bool]: ...

    async def prepare_and_send(self, statement: Filled, send: SendMessage) -> Row: ...


class PostgresDriver(Driver):
    """One connection, for the time of one branch. Creating it installs the guard. The methods of a blocking driver
    never suspend, except at the `pause` in `prepare`.
    """

    wait_sql = AWAIT_WRITERS
    #: Whether a hidden statement could remove the guard's cursor, by a rollback to a savepoint.
    may_lose_cursor = False
    #: Whether the command tag ROLLBACK at the end of a text counts as proof that the branch has committed nothing.
    trusts_rollback_tag = False
    #: Whether the guard misses the fetches of a server-side cursor.
    has_hidden_fetches = False
    #: Whether an EXECUTE can be the last statement of `fetch_at_once`.
    can_fetch_plan = True

    async def undo_begin(self) -> None:
        """Rolls back, so the statements of `begin` can be sent again."""
        await self.execute(["ROLLBACK"])

    @abc.abstractmethod
    def is_autocommit(self) -> bool:
        """Reports whether the library would send no BEGIN before a statement."""

    @abc.abstractmethod
    def get_announced_pid(self) -> int:
        """Returns the process id that the server or a pooler has sent at the start of the connection."""

    @contextlib.asynccontextmanager
    async def interpose(self) -> AsyncIterator[None]:
        """Returns a block in which the other methods work although a call of the program has the connection."""
        yield

    @abc.abstractmethod
    async def fetch(self, statements: Sequence[str]) -> Row:
        """Runs statements, and returns the row of the last one."""

    async def fetch_at_once(self, statements: Sequence[str]) -> Row:
        """Is `fetch` in one message. The last statement must be a query."""
        return await self.fetch(statements)

    @abc.abstractmethod
    def get_plans(self) -> Plans: ...

    async def set_guard(self, statements: Sequence[str]) -> bool:
        """Runs statements whose last result is the level, and reports whether that level is above READ COMMITTED."""
        return not (await self.fetch(statements))[0].startswith("read ")

    async def set_late_guard(self, statements: Sequence[str]) -> None:
        """Is `set_guard` after the first query, when the level no longer matters."""
        await self.execute(statements)

    @abc.abstractmethod
    async def commit(self, statements: Sequence[str]) -> None:
        """Runs statements, and commits if they succeed. Raises NotReplicatedError if a standby may lack the commit."""

    @abc.abstractmethod
    async def commit_and_fetch(self, statements: Sequence[str], query: str) -> Row:
        """Is `commit` in one message that ends with a query. An error may come from that query."""

    @abc.abstractmethod
    async def prepare(self, request: PrepareRequest, *, should_pause: bool) -> PrepareResult:
        """Prepares the transaction. With `should_pause`, a blocking driver calls `pause` while the server works."""

    @abc.abstractmethod
    def cancel(self) -> None:
        """Cancels the running statement, and returns when the server has the request. Another thread calls it."""

    def is_clean(self) -> bool:
        """Reports whether `drain` and `reset` certainly have nothing to do."""
        return False

    async def drain(self) -> None:
        """Waits until the server has answered a call that the program gave up. The status is stale before that."""

    def watch_hidden_calls(self) -> None:
        """Starts the time that `has_hidden_calls` is about. The methods that send statements end it."""

    def has_hidden_calls(self) -> bool:
        """Reports whether the program may have sent a statement that the guard did not see."""
        return False

    def is_running_unguarded(self) -> bool:
        """Reports whether a statement may be running that the guard did not see. Another thread calls it."""
        return False

    def proves_rollback(self) -> bool:
        """Reports whether an end of the branch that the guard did not see has certainly committed nothing."""
        return False

    async def is_sealed(self) -> bool:
        """Reports whether the open transaction, which is not the branch, is one that `begin` has made read-only."""
        return False
