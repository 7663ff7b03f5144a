"""PyMySQL and mysqlclient. Their cursors call methods of the connection, so the guard is a subclass of that."""

from __future__ import annotations

import contextlib
import functools
import os
import sys
import threading
import weakref
from collections.abc import Callable
from typing import Any

from .._branch.branch import STRAY_ROLLBACK
from .._branch.driver import Status, shut_down, unjoined_checks
from .._errors import Aborted, log
from .._mysql.driver import MysqlDriver, Session
from .._mysql.guard import Guard
from .._mysql.ordinary import UnguardedBranch
from .._mysql.text import BEGIN, DEFINES_PROGRAM, END, is_plain, split_text, update_next_modes
from .._scope import find_claim, get_claim_by_id
from .._tasks import run_blocking
from .._threads import await_readable, has_greenlets
from .compatibility import PrivateNames, require_version
from .imports import call_after_import

_PYMYSQL = PrivateNames("PyMySQL", "_sock", "_rfile", "_result", "_execute_command", "_read_query_result")
_PYMYSQL_RESULT = PrivateNames("PyMySQL", "_read_rowdata_packet_unbuffered")
# Libraries recognize a closed connection and a deadlock by these numbers.
_SERVER_GONE, _DEADLOCK, _UNKNOWN_ERROR = 2006, 1213, 1105
_COM_QUERY = 3
# These methods of a connection describe its last statement.
_LAST_VALUES = ("insert_id", "affected_rows", "warning_count", "info")
# Before a connection's first join: how many characters are searched for the first word, and for a SET TRANSACTION.
_MAX_HEAD, _MAX_UNGUARDED_TEXT = 64, 1000
_CLAIMS = (UnguardedBranch, Guard)

# The arguments of mysqlclient's connections have the password. Debuggers and error reports would show an attribute.
_arguments: weakref.WeakKeyDictionary[object, Any] = weakref.WeakKeyDictionary()


class _Driver(MysqlDriver):
    def __init__(self, connection: Any, package: str) -> None:
        super().__init__(connection)
        self._connection, self._cursor_class = connection, sys.modules[f"{package}.cursors"].Cursor
        if not hasattr(connection, "_gavel_base"):
            connection._gavel_session = Session()
            connection._gavel_session.next_modes = vars(connection).pop("_gavel_next_modes", ())
            connection.__class__ = _derive_guarded_class(connection.__class__)
        self.session = connection._gavel_session
        self.is_autocommit, self.get_thread_id = connection.get_autocommit, connection.thread_id

    def status(self) -> Status:
        if self.session.is_closed or not self._connection._gavel_is_open:
            return Status.CLOSED
        return Status.OPEN if self.session.may_have_transaction else Status.IDLE

    def run(self, statement: str) -> list[str]:
        self.save_last_values()
        cursor = self._cursor_class(self._connection)
        self.call_unguarded(cursor.execute, statement)
        values = [value for row in cursor.fetchall() for value in row] if cursor.description else [cursor.lastrowid]
        return [value.decode(errors="replace") if isinstance(value, bytes) else str(value) for value in values]

    def run_command(self, statement: str) -> None:
        self.call_unguarded(self._connection._gavel_query, statement)

    def count_affected_rows(self) -> int:
        return int(self._connection._gavel_base.affected_rows(self._connection))

    def save_last_values(self) -> None:
        connection, base = self._connection, self._connection._gavel_base
        if self.session.last_values is None:
            self.session.last_values = {
                name: getattr(base, name)(connection) for name in _LAST_VALUES if hasattr(base, name)
            }

    def has_backslash_escapes(self) -> bool:
        return len(self._connection.escape_string("\\")) > 1

    def set_idle_autocommit(self, is_on: bool) -> None:
        try:
            self.run_command("SET autocommit = 1" if is_on else "SET autocommit = 0")
        except Exception as error:
            self.close()
            if not is_on:
                raise
            log.warning("autocommit could not be restored after a commit, so the connection is closed: %r", error)

    def close(self) -> None:
        connection, self.session.is_closed = self._connection, True
        try:
            if connection._gavel_base.open.__get__(connection):
                self.call_unguarded(connection.close)
        except connection.OperationalError as error:
            if error.args[0] != _SERVER_GONE:  # After ping(True), mysqlclient 2.3 reports a closed connection as open.
                raise

    def native_error(self, aborted: Aborted) -> Exception:
        error: Any = aborted.__cause__
        if not isinstance(error, self._connection.Error):
            number = _DEADLOCK if aborted.sqlstate.startswith("40") else _UNKNOWN_ERROR
            error = self._connection.OperationalError(number, str(aborted))
        assert isinstance(error, Exception)
        return error


class PymysqlDriver(_Driver):
    def __init__(self, connection: Any) -> None:
        require_version("PyMySQL", ".".join(map(str, sys.modules["pymysql"].VERSION[:3])), "1.0")
        _PYMYSQL.require(connection)
        _PYMYSQL_RESULT.require_once(sys.modules["pymysql.connections"].MySQLResult)
        patch_mysql_drivers()
        super().__init__(connection, "pymysql")

    def read_sqlstate(self, error: Exception) -> str:
        return getattr(error, "sqlstate", None) or "HY000"  # Older versions drop it.

    def send(self, statement: str) -> None:
        self.call_unguarded(self._connection._execute_command, _COM_QUERY, statement)

    def await_reply(self, timeout: float | None) -> bool:
        return await_readable(self._connection._sock.fileno(), timeout)

    def receive(self) -> None:
        self.call_unguarded(self._connection._read_query_result)

    def drop_stream(self, fail: Callable[[], Exception]) -> None:
        def read_row() -> None:
            raise fail()

        result = self._connection._result
        # The program may have fetched all rows, but not yet the end.
        if result and result.unbuffered_active and result._read_rowdata_packet_unbuffered() is not None:
            result._read_rowdata_packet_unbuffered = read_row

    def run_separately(self, statement: str) -> None:
        second = object.__new__(self._connection._gavel_base)
        vars(second).update({**vars(self._connection), "_sock": None, "_rfile": None, "_result": None})
        second.connect()
        with second:
            second.query(statement)

    def disconnect(self) -> None:
        if sock := self._connection._sock:
            with contextlib.suppress(OSError, ValueError):  # It is closed already.
                shut_down(sock.fileno())


class MysqlclientDriver(_Driver):
    def __init__(self, connection: Any) -> None:
        require_version("mysqlclient", ".".join(map(str, sys.modules["MySQLdb"].version_info[:3])), "2.1")
        patch_mysql_drivers()
        super().__init__(connection, "MySQLdb")
        self.record_socket()

    def record_socket(self) -> None:
        # The library may refuse calls of other threads during a statement.
        self._descriptor = self._connection.fileno() if self._connection.open else -1
        self._inode = self._read_inode()

    def has_lost_session(self) -> bool:
        """After ping(True), the C library replaces a lost socket within any call."""
        return self._read_inode() != self._inode

    def _read_inode(self) -> int | None:
        try:
            return os.fstat(self._descriptor).st_ino
        except OSError:  # It is closed.
            return None

    def read_sqlstate(self, error: Exception) -> str:
        return str(getattr(error, "sqlstate", None) or self._connection.sqlstate())

    def send(self, statement: str) -> None:
        self.call_unguarded(self._connection.send_query, statement)

    def await_reply(self, timeout: float | None) -> bool:
        return await_readable(self._connection.fileno(), timeout)

    def receive(self) -> None:
        self.call_unguarded(self._connection.read_query_result)

    def run_separately(self, statement: str) -> None:
        if self._connection not in _arguments:
            raise RuntimeError("the connection's settings are unknown: import gavel before you connect")
        args, kwargs = _arguments[self._connection]
        with sys.modules["MySQLdb"].connect(*args, **kwargs) as second:
            second.query(statement)

    def disconnect(self) -> None:
        # After a lost connection, the descriptor may belong to another socket.
        if self._connection._gavel_base.open.__get__(self._connection) and not self.has_lost_session():
            with contextlib.suppress(OSError, ValueError):  # It is closed already.
                shut_down(self._descriptor)

    def blocks_greenlets(self) -> bool:
        return has_greenlets()


def patch_mysql_drivers() -> None:
    """Makes the imported drivers record the facts from before a connection's first join."""
    if "MySQLdb._mysql" in sys.modules:
        from MySQLdb.connections import Connection

        _record_arguments(Connection)
        _record_next_mode(Connection)
    if base := getattr(sys.modules.get("pymysql.connections"), "Connection", None):
        _record_next_mode(base)


@functools.cache
def _record_next_mode(base: Any) -> None:
    """The servers do not show a pending SET TRANSACTION. From the first join on, the guard records it."""

    def wrap(original: Callable[..., Any]) -> Callable[..., Any]:
        @functools.wraps(original)
        def method(connection: Any, *args: Any, **kwargs: Any) -> Any:
            result, fields = original(connection, *args, **kwargs), connection.__dict__
            if "_gavel_session" not in fields:
                modes = fields.pop("_gavel_next_modes", ())
                text = args[0] if args else kwargs.get("sql", kwargs.get("query"))
                if text and (modes or not is_plain(_decode_text(text[:_MAX_HEAD]))):
                    text = _decode_text(text[:_MAX_UNGUARDED_TEXT])
                    fields["_gavel_next_modes"] = update_next_modes(modes, text, split_text(text))
            return result

        vars(method)["_gavel_original"] = original
        return method

    base.query, base.commit, base.rollback = map(wrap, (base.query, base.commit, base.rollback))


@functools.cache
def _record_arguments(base: Any) -> None:
    """Only a second connection can cancel a statement, and mysqlclient forgets settings such as those for TLS."""
    original = base.__init__

    @functools.wraps(original)
    def connect(connection: Any, *args: Any, **kwargs: Any) -> None:
        original(connection, *args, **kwargs)
        _arguments[connection] = args, kwargs

    base.__init__ = connect


def _decode_text(text: Any) -> str:
    return text if isinstance(text, str) else str(text, "latin-1")


# Each of these functions takes the connection, the library's call, and that call's arguments.
Send = Callable[[], Any]


def _send_text(connection: Any, send_text: Send, text: str) -> Any:
    def send() -> Any:
        connection._gavel_session.last_values = None
        return send_text()

    if isinstance(guard := find_claim(connection), _CLAIMS):
        return guard.run_text(send, text)
    if check := unjoined_checks.get(connection):
        check(connection)
    session, statements = _require_open(connection), split_text(text)
    for statement in statements:
        if DEFINES_PROGRAM.match(statement):
            break
        is_open = session.may_have_transaction or BEGIN.match(statement) or not connection.get_autocommit()
        session.may_have_transaction = bool(is_open) and not END.match(statement)
    session.next_modes = update_next_modes(session.next_modes, text, statements)
    return send()


def _send_query(connection: Any, send: Send, text: Any, unbuffered: bool = False) -> Any:
    result = _send_text(connection, send, _decode_text(text))
    if unbuffered:
        _note_stream(connection)
    return result


def _open_stream(connection: Any, send: Send) -> Any:
    _note_stream(connection)
    return _read_results(connection, send)


def _note_stream(connection: Any) -> None:
    connection._gavel_session.is_streaming = True
    guard = get_claim_by_id(id(connection))
    if isinstance(guard, Guard):
        if guard.barrier:
            guard.barrier.note_hidden_reads()
        if guard.delegate:
            guard.delegate.record_stream()
    elif isinstance(guard, UnguardedBranch) and guard.transaction:
        guard.transaction.record_stream()


def _read_results(connection: Any, send: Send, *_: object) -> Any:
    _require_open(connection).last_values = None
    guard = get_claim_by_id(id(connection))
    return guard.continue_text(send) if isinstance(guard, Guard) else send()


def _read_next_result(connection: Any, send: Send, *_: object) -> Any:
    """mysqlclient calls it to close a cursor. An error there would hide the statement's error."""
    if hasattr(connection, "store_result") and connection._gavel_session.is_closed:
        return -1
    return _read_results(connection, send)


def _end_transaction(connection: Any, send: Send, *, commits: bool) -> None:
    has_work = connection._gavel_session.may_have_transaction or get_claim_by_id(id(connection))
    if not (has_work and isinstance(guard := find_claim(connection), _CLAIMS)):
        session = _require_open(connection)
        session.may_have_transaction, session.next_modes = False, ()
        send()
    elif commits or not guard.scope.open or (guard.is_unchecked() and not guard.scope.has_failed()):
        guard.run_text(send, "COMMIT" if commits else "ROLLBACK")  # A checked branch raises the refusal.
    else:
        guard.fail(STRAY_ROLLBACK)


def _set_autocommit(connection: Any, send: Send, is_on: object) -> None:
    session = _require_open(connection)
    if bool(is_on) == connection.get_autocommit():
        send()
    elif isinstance(guard := get_claim_by_id(id(connection)), _CLAIMS):
        guard.run_text(send, f"SET autocommit = {int(bool(is_on))}")
    else:
        send()
        session.may_have_transaction &= not is_on


def _replace_session(connection: Any, send: Send, *_: object) -> Any:
    if isinstance(guard := get_claim_by_id(id(connection)), _CLAIMS):
        raise guard.fail("the block has reconnected, or changed its user")
    if holder := connection._gavel_session.holder:
        holder.result()
    vars(connection._gavel_session).clear()
    return send()


def _ping_server(connection: Any, send: Send, *_: object) -> Any:
    """PyMySQL's ping can reconnect, so its inner calls must pass the guard."""
    if (holder := connection._gavel_session.holder) and not holder.done():
        _require_open(connection)
    return send()


def _close_connection(connection: Any, send: Send) -> None:
    if isinstance(guard := get_claim_by_id(id(connection)), _CLAIMS):
        guard.fail(STRAY_ROLLBACK)
    if isinstance(guard, Guard):
        run_blocking(guard.end())
    if not connection._gavel_session.is_closed:
        send()


def _require_open(connection: Any) -> Session:
    session: Session = connection._gavel_session
    if session.is_closed:
        raise connection.OperationalError(_SERVER_GONE, "gavel has closed the connection: connect again")
    return session


_INTERCEPTORS: dict[str, Callable[..., Any]] = {
    "query": _send_query,
    "send_query": _send_query,
    "begin": functools.partial(_send_text, text="BEGIN"),
    "select_db": lambda connection, send, _: _send_text(connection, send, "USE"),
    "commit": functools.partial(_end_transaction, commits=True),
    "rollback": functools.partial(_end_transaction, commits=False),
    "autocommit": _set_autocommit,
    "read_query_result": _read_results,
    "store_result": _read_results,
    "discard_result": _read_results,
    "use_result": _open_stream,
    "next_result": _read_next_result,
    "connect": _replace_session,
    "change_user": _replace_session,
    "ping": _ping_server,
    "close": _close_connection,
}


@functools.cache
def _derive_guarded_class(base: Any) -> type:
    def guard(name: str, intercept: Callable[..., Any]) -> Callable[..., Any]:
        def method(connection: Any, *args: Any, **kwargs: Any) -> Any:
            send = functools.partial(getattr(base, name), connection, *args, **kwargs)
            # A subclass may reconnect within a call, to repeat a failed statement.
            if connection._gavel_session.sender == threading.get_ident() and intercept is not _replace_session:
                return send()
            return intercept(connection, send, *args, *kwargs.values())

        def read_results(connection: Any, *args: Any, **kwargs: Any) -> Any:
            """Is a cheaper `method` for an ordinary transaction. mysqlclient makes three such calls a statement."""
            if type(get_claim_by_id(id(connection))) is UnguardedBranch and not connection._gavel_session.is_closed:
                return getattr(base, name)(connection, *args, **kwargs)
            return method(connection, *args, **kwargs)

        return read_results if intercept in (_read_results, _read_next_result) else method

    def keep_value(name: str) -> Callable[[Any], Any]:
        def read_value(connection: Any) -> Any:
            session = connection._gavel_session
            if session.last_values is None or session.sender == threading.get_ident():
                return getattr(base, name)(connection)
            return session.last_values[name]

        return read_value

    members: dict[str, Any] = {name: guard(name, call) for name, call in _INTERCEPTORS.items() if hasattr(base, name)}
    members.update({name: keep_value(name) for name in _LAST_VALUES if hasattr(base, name)})
    members["open"] = property(lambda self: not self._gavel_session.is_closed and base.open.__get__(self))
    members["_gavel_query"] = getattr(base.query, "_gavel_original", base.query)
    members["_gavel_is_open"] = base.open
    members["closed"] = property(lambda self: not self.open)
    return type(base.__name__, (base,), {"_gavel_base": base, **members})


call_after_import(patch_mysql_drivers, "pymysql.connections", "MySQLdb.connections")
