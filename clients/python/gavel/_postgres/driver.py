"""What a branch needs of a database driver."""

from __future__ import annotations

import abc
import contextlib
import enum
import socket
from collections.abc import AsyncIterator, Sequence
from typing import NamedTuple

from .._errors import Aborted

#: The columns of a row, as text.
Row = Sequence[str]


class Status(enum.IntEnum):
    """The transaction status of a connection, with the numbers of libpq."""

    IDLE = 0
    ACTIVE = 1
    OPEN = 2
    FAILED = 3
    CLOSED = 4


#: The statuses of a connection without a transaction.
ENDED = (Status.IDLE, Status.CLOSED)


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


class Driver(abc.ABC):
    """One connection, for the time of one branch. Creating it installs the guard. The methods of a blocking driver
    never suspend, except at the `pause` in `prepare`.
    """

    #: Whether the connection belongs to an event loop.
    asynchronous = False
    #: Whether the program can send statements that the guard does not see.
    allows_hidden_calls = False
    #: Whether such a statement could remove the guard's cursor, by a rollback to a savepoint.
    may_lose_cursor = False
    #: Whether the command tag ROLLBACK at the end of a text counts as proof that the branch has committed nothing.
    trusts_rollback_tag = False
    #: Whether a transaction block of the library encloses the join.
    is_enclosed = False
    #: Whether that block is known to have a savepoint, which it could not release after a commit.
    is_in_savepoint = False
    #: Whether version 0.3.0 could join within such a block.
    can_adopt_block = False

    def __init__(self, connection: object) -> None:
        self.key = connection

    @abc.abstractmethod
    def status(self) -> Status:
        """Returns the status without asking the server."""

    @abc.abstractmethod
    async def begin(self) -> list[str]:
        """Returns the statements that begin a transaction with the connection's settings. The caller must send them."""

    async def undo_begin(self) -> None:
        """Rolls back, so the statements of `begin` can be sent again."""
        await self.execute(["ROLLBACK"])

    @abc.abstractmethod
    def get_announced_pid(self) -> int:
        """Returns the process id that the server or a pooler has sent at the start of the connection."""

    @contextlib.asynccontextmanager
    async def interpose(self) -> AsyncIterator[None]:
        """Returns a block in which the other methods work although a call of the program has the connection."""
        yield

    @abc.abstractmethod
    async def execute(self, statements: Sequence[str]) -> str:
        """Runs statements without parameters, and returns the command tag of the last one."""

    @abc.abstractmethod
    async def fetch(self, statements: Sequence[str]) -> Row:
        """Runs statements, and returns the row of the last one."""

    async def set_guard(self, statements: Sequence[str]) -> bool:
        """Runs statements whose last result is the level, and reports whether that level is above READ COMMITTED."""
        return not (await self.fetch(statements))[0].startswith("read ")

    @abc.abstractmethod
    async def commit(self, statements: Sequence[str]) -> None:
        """Runs statements, and commits if they succeed. Raises NotReplicatedError if a standby may lack the commit."""

    async def submit(self, statement: str) -> None:
        """Runs a statement as the program would, so other threads may use the connection at the same time."""
        await self.execute([statement])

    @abc.abstractmethod
    async def prepare(self, request: PrepareRequest, *, should_pause: bool) -> PrepareResult:
        """Prepares the transaction. With `should_pause`, a blocking driver calls `pause` while the server works."""

    @abc.abstractmethod
    async def reset(self) -> None:
        """Rolls back what is open, and makes the library's state agree with the server's."""

    @abc.abstractmethod
    def cancel(self) -> None:
        """Cancels the running statement, and returns when the server has the request. Another thread calls it."""

    @abc.abstractmethod
    def disconnect(self) -> None:
        """Makes the running statement fail at once. Any thread may call it, and it does not block."""

    @abc.abstractmethod
    def close(self) -> None:
        """Closes the connection. The server rolls back what is not prepared."""

    @abc.abstractmethod
    def native_error(self, aborted: Aborted) -> Exception:
        """Returns the error that the library would raise for the same cause."""

    def blocks_greenlets(self) -> bool:
        """Reports whether the process uses gevent, and no other greenlet can run during a statement."""
        return False

    def renew(self) -> None:
        """Must come before the object serves another transaction, because the program may change its connection."""

    def watch_raw_access(self, is_watched: bool) -> None:
        """While watched, adopts an ordinary transaction before the program gets a handle below the guard."""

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

    def is_returned(self) -> bool:
        """Reports whether the connection went back to its pool since it has joined."""
        return False


def shut_down(descriptor: int) -> None:
    """Ends the traffic of a socket, and leaves it to its owner to close it."""
    borrowed = socket.socket(fileno=descriptor)
    try:
        borrowed.shutdown(socket.SHUT_RDWR)
    finally:
        borrowed.detach()
