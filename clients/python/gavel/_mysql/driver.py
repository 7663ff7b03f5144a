"""What a branch needs of a driver for MySQL. All such drivers block."""

from __future__ import annotations

import abc
import contextlib
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from typing import TypeVar

from .._branch.driver import Driver
from .._branch.enlistment import Enlistment
from . import branch_sql as sql
from .server import OTHER_DATABASE, CheckError, Server

T = TypeVar("T")


def get_error_number(error: BaseException) -> int:
    """Returns the number of a server's error, or 0. The numbers from 2000 to 2999 are the driver's own."""
    number = error.args[0] if error.args else 0
    return number if isinstance(number, int) and number >= 1000 and not 2000 <= number < 3000 else 0


class Session:
    """The state that stays with a connection. A reference back would delay the close of a dropped connection."""

    server: Server | None = None
    #: The library's number of the session at the time of IDENTIFY.
    identified_thread = 0
    #: mysqlclient does not show whether a transaction is open, so the guard follows the calls.
    may_have_transaction = False
    #: The SET TRANSACTION statements that await their transaction. The start of an XA branch would discard them.
    next_modes: tuple[str, ...] = ()
    #: The program may still be fetching the rows of its last statement.
    is_streaming = False
    #: gavel has closed the connection, or has taken it from the program.
    is_closed = False
    #: Ends when gavel has closed a connection that it has taken.
    holder: Future[None] | None = None
    #: The library's values for the program's last statement, once a statement of gavel has replaced them.
    last_values: dict[str, object] | None = None
    #: The thread whose calls bypass the guard.
    sender: int | None = None


class MysqlDriver(Driver):
    session: Session
    #: Reports the mode in the server's last reply.
    is_autocommit: Callable[[], bool]
    #: Returns the session's number from the handshake.
    get_thread_id: Callable[[], int]

    @abc.abstractmethod
    def run(self, statement: str) -> list[str]:
        """Runs a statement of this package. Returns the values of all rows, or else the generated key."""

    @abc.abstractmethod
    def run_command(self, statement: str) -> None:
        """Is a cheaper `run` for a statement without rows. It does not call `save_last_values`."""

    @abc.abstractmethod
    def save_last_values(self) -> None:
        """Must come before a statement of this package, if the program may still read its own statement's values."""

    @abc.abstractmethod
    def count_affected_rows(self) -> int:
        """Returns the number for the last statement."""

    @abc.abstractmethod
    def has_backslash_escapes(self) -> bool:
        """Reports the mode in the server's last reply."""

    @abc.abstractmethod
    def send(self, statement: str) -> None:
        """Sends a statement without rows. `receive` must be the next use of the connection."""

    @abc.abstractmethod
    def await_reply(self, timeout: float | None) -> bool:
        """Reports whether the reply or a disconnect has arrived in time. An interrupt leaves the connection intact."""

    @abc.abstractmethod
    def receive(self) -> None:
        """Reads the reply to `send`, and raises its error."""

    @abc.abstractmethod
    def run_separately(self, statement: str) -> None:
        """Runs a statement on a new connection with the same settings."""

    @abc.abstractmethod
    def read_sqlstate(self, error: Exception) -> str:
        """Returns the SQLSTATE of the server's latest error."""

    def drop_stream(self, fail: Callable[[], Exception]) -> None:
        """Must come before a statement that would silently discard streamed rows. A later fetch raises `fail()`."""

    def record_socket(self) -> None:
        """Must come before `has_lost_session` and `disconnect`."""

    def has_lost_session(self) -> bool:
        """Reports whether the library has reconnected since `record_socket`, or is about to."""
        return False

    @property
    def server(self) -> Server:
        assert self.session.server
        return self.session.server

    def is_mariadb(self) -> bool | None:
        """Returns None until the server is identified."""
        return self.session.server.is_mariadb if self.session.server else None

    async def begin(self) -> list[str]:
        return ["START TRANSACTION"]

    async def execute(self, statements: Sequence[str]) -> str:
        for statement in statements:
            self.run(statement)
        return ""

    async def reset(self) -> None:
        self.run(sql.ROLLBACK)

    def call_unguarded(self, send: Callable[..., T], *args: object) -> T:
        """Calls the library, and gives the server's error its SQLSTATE."""
        session, before = self.session, self.session.sender
        try:
            session.sender = threading.get_ident()
            return send(*args)
        except Exception as error:
            if number := get_error_number(error):
                vars(error)["sqlstate"] = "40001" if number in sql.CONFLICTS else self.read_sqlstate(error)
            raise
        finally:
            session.sender = before

    def try_run(self, statement: str, *numbers: int) -> bool:
        """Runs a statement, and reports False if it fails with one of these error numbers."""
        try:
            self.run(statement)
        except Exception as error:
            if get_error_number(error) in numbers:
                return False
            raise
        return True

    def is_identified(self, writer: Enlistment | None) -> bool:
        """Reports whether the cached facts are recent, and fit a branch that may be prepared."""
        server = self.session.server
        if server is None or time.monotonic() - server.read_at >= sql.IDENTITY_MILLIS / 1000:
            return False
        return writer is None or server.is_registered(writer)

    def identify(self, writer: Enlistment | None) -> None:
        """Reads the facts. Only a branch that may be prepared needs gavel's tables. It fails within a transaction."""
        self.run(sql.CHECK_IDLE)
        read_at = time.monotonic()
        with self.explain_setup():
            row = self._read_identity() if writer else self.run(sql.READ_SERVER)
        if not row:
            raise self._create_setup_error("the table gavel.identity is empty")
        self._record_server(row, read_at)
        if writer and not self.server.is_registered(writer):
            raise CheckError("3D000", OTHER_DATABASE)
        self.run(sql.COMMIT)

    def may_delegate(self) -> bool:
        """Reports whether the next transaction can do without XA. A positive answer is kept for the session."""
        server = self.session.server
        if server and server.may_delegate and self.get_thread_id() == self.session.identified_thread:
            return True
        if server and not server.may_delegate and self.is_identified(None):
            return False
        try:
            self.inspect_server()
        except Exception as error:
            if get_error_number(error) not in (sql.IN_TRANSACTION, sql.WRONG_XA_STATE):
                raise
            return False  # The start of an XA branch reports the open transaction.
        return self.server.may_delegate

    def inspect_server(self) -> None:
        """Is `identify` for a branch that is not enlisted. It keeps the program's pending SET TRANSACTION."""
        self.run(sql.CHECK_IDLE)
        read_at = time.monotonic()
        # Only a branch that may be prepared needs gavel's tables.
        self._record_server(self._read_identity(sql.READ_SERVER) or self.run(sql.READ_SERVER), read_at)
        self.run(sql.COMMIT)
        self.session.may_have_transaction = False
        for statement in self.session.next_modes:
            self.run(statement)

    def _read_identity(self, fallback: str = sql.IDENTIFY_WITHOUT_OPT_IN) -> list[str]:
        try:
            return self.run(sql.IDENTIFY)
        except Exception as error:
            if get_error_number(error) not in sql.NO_ACCESS:
                raise
        return self.run(fallback)

    def _record_server(self, row: list[str], read_at: float) -> None:
        session, server = self.session, Server(row, read_at)
        if server.has_opted_in:
            is_known = session.server and session.server.may_delegate and session.server.session == server.session
            server = Server(row + (["1"] if is_known else self.run(sql.CAN_DELEGATE)), read_at)
        session.server, session.identified_thread = server, self.get_thread_id()

    def refresh_identity(self) -> None:
        """Notices a restore, and the end of the opt-in. It must not run within a transaction."""
        read_at, row = time.monotonic(), self._read_identity()
        self.session.server = self.server.merge(row, read_at) if row else None
        self.run_command(sql.COMMIT)

    def set_modes(self, modes: Sequence[str]) -> None:
        if modes:
            self.run(f"SET TRANSACTION {', '.join(modes)}")

    def refresh_server(self) -> None:
        self.session.server = self.server.update(self.run(sql.READ_SERVER))

    @contextlib.contextmanager
    def explain_setup(self) -> Iterator[None]:
        """Encloses a statement on gavel's tables."""
        try:
            yield
        except Exception as error:
            if get_error_number(error) not in sql.NO_ACCESS:
                raise
            raise self._create_setup_error("gavel's tables are missing, or this account may not use them") from error

    def _create_setup_error(self, fault: str) -> CheckError:
        account = self.run("SELECT CURRENT_USER()")[0].replace("'", r"'\''")
        command = f"gavel init schema --resource db=env:ADMIN_URL --application '{account}' --apply"
        return CheckError(
            "55000", f"{fault}; with an administrator's URL of that database in ADMIN_URL, run: {command}"
        )
