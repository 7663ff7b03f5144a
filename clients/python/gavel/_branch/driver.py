"""What the core and the adapters need of a database driver."""

from __future__ import annotations

import abc
import contextlib
import enum
import socket
import weakref
from collections.abc import AsyncIterator, Callable, Sequence

from .._errors import Aborted

#: For each connection that the program has taken from a registered pool: the check of its unjoined statements.
unjoined_checks: weakref.WeakKeyDictionary[object, Callable[[object], None]] = weakref.WeakKeyDictionary()


class Status(enum.IntEnum):
    """The transaction status of a connection, with the numbers of libpq."""

    IDLE = 0
    ACTIVE = 1
    OPEN = 2
    FAILED = 3
    CLOSED = 4


#: The statuses of a connection without a transaction.
ENDED = (Status.IDLE, Status.CLOSED)


class Driver(abc.ABC):
    """One connection. Creating it installs the guard."""

    #: Is `InDoubt.wait_sql`.
    wait_sql: str | None = None
    #: Whether the connection belongs to an event loop.
    asynchronous = False
    #: Whether the program can send statements that the guard does not see.
    allows_hidden_calls = False
    #: Whether the constructor of a cursor bypasses gavel. The driver then detects such a cursor's calls afterwards.
    has_hidden_cursors = False
    #: Whether a transaction block of the library encloses the join.
    is_enclosed = False

    def __init__(self, connection: object) -> None:
        self.key = connection

    @abc.abstractmethod
    def status(self) -> Status:
        """Returns the status without asking the server."""

    @abc.abstractmethod
    async def begin(self) -> list[str]:
        """Returns the statements that begin a transaction with the connection's settings. The caller must send them."""

    @abc.abstractmethod
    async def execute(self, statements: Sequence[str]) -> str:
        """Runs statements without parameters, and returns the command tag of the last one."""

    async def submit(self, statement: str) -> None:
        """Runs a statement as the program would, so other threads may use the connection at the same time."""
        await self.execute([statement])

    @abc.abstractmethod
    async def reset(self) -> None:
        """Rolls back what is open, and makes the library's state agree with the server's."""

    @abc.abstractmethod
    def disconnect(self) -> None:
        """Makes the running statement fail at once. Any thread may call it, and it does not block."""

    @abc.abstractmethod
    def close(self) -> None:
        """Closes the connection. The server rolls back what is not prepared. It may be repeated."""

    @abc.abstractmethod
    def native_error(self, aborted: Aborted) -> Exception:
        """Returns the error that the library would raise for the same cause."""

    @contextlib.asynccontextmanager
    async def pause_call(self) -> AsyncIterator[None]:
        """Returns a block in which other tasks or threads can use the connection, although a call has begun."""
        yield

    @contextlib.asynccontextmanager
    async def exclude_calls(self) -> AsyncIterator[None]:
        """Returns a block outside the program's calls, during which the library begins no call of the program."""
        yield

    def blocks_greenlets(self) -> bool:
        """Reports whether the process uses gevent, and no other greenlet can run during a statement."""
        return False

    def set_idle_autocommit(self, is_on: bool) -> None:
        """Sets the mode of a blocking connection that is known to have no transaction."""
        raise NotImplementedError

    def renew(self) -> None:
        """Must come before the object serves another transaction, because the program may change its connection."""

    def needs_guard_from_begin(self) -> bool:
        """Reports whether the program may hold a handle whose calls gavel cannot see.

        After False, an ordinary transaction gets its guard before the program gets such a handle.
        """
        return self.allows_hidden_calls

    def has_library_transaction(self) -> bool:
        """With `has_hidden_cursors`: reports whether the library has sent BEGIN, and knows of no end."""
        raise NotImplementedError

    def suspend_autocommit(self) -> None:
        """With `has_hidden_cursors`: makes a statement in autocommit mode begin a transaction. It sends nothing."""
        raise NotImplementedError

    def resume_autocommit(self) -> None:
        """Reverses `suspend_autocommit`, and rolls back such a transaction."""
        raise NotImplementedError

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
