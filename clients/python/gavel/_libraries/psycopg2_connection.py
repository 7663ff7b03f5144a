"""The connection classes whose documented calls gavel sees. Only a cursor's constructor bypasses them.

`with connection` calls commit() or rollback(), so it needs no method here.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from psycopg2 import extensions

from .._branch.driver import Status
from .._postgres.flagged import FlaggedBranch
from .._postgres.guard import Guard, Kind, note_hidden_reads
from .._scope import get_claim_by_id, list_entered
from .._tasks import run_blocking
from .psycopg2_cursors import call_guarded, find_own_claim, get_library_status, guard_cursors

_MEMBERS = vars(extensions.connection)
#: Sets a connection's `autocommit` without an adoption.
set_autocommit: Callable[[Any, bool], None] = _MEMBERS["autocommit"].__set__


def _adopt_transaction(connection: Any) -> Any:
    """Gives an ordinary transaction its guard. Returns the connection's claim."""
    claim = find_own_claim(connection)
    if isinstance(claim, FlaggedBranch):
        with claim.mutex:
            run_blocking(claim.adopt())
    return get_claim_by_id(id(connection))


def _call_joined(connection: Any, call: Callable[[], Any]) -> Any:
    """Makes a call that may end the transaction, but cannot commit a transaction that has its guard."""
    guard: Any = _adopt_transaction(connection)
    if not isinstance(guard, Guard) or guard.is_ending or guard.is_enclosed:
        return call()
    driver: Any = guard.driver
    guard.check_open(proven=driver.proves_rollback())
    try:
        return call()
    finally:
        if guard.is_held() and driver.status() is Status.IDLE and not driver.has_library_transaction():
            driver.seal()  # The guard's next check finds the seal.
            if guard.may_lose_marker or guard.lacks_marker:  # That check could take a new transaction for the branch.
                guard.check_open(proven=True)


def _join_first(name: str) -> Any:
    def method(self: Any, *args: Any, **kwargs: Any) -> Any:
        return _call_joined(self, partial(getattr(super(GuardedConnection, self), name), *args, **kwargs))

    return method


class GuardedConnection(extensions.connection):
    """A registered engine of SQLAlchemy creates its connections with this class.

    It refuses no call that would work on a plain connection. gavel.psycopg2.Connection is the strict subclass.
    """

    _gavel_is_strict = False
    #: The program has had libpq's connection, or a cursor whose class gavel could not choose.
    _gavel_has_lent_handle = False

    # These three roll back.
    reset = _join_first("reset")
    set_client_encoding = _join_first("set_client_encoding")
    set_isolation_level = _join_first("set_isolation_level")
    # These differ before the library has sent BEGIN. A transaction of gavel has begun already.
    set_session = _join_first("set_session")
    tpc_begin = _join_first("tpc_begin")
    tpc_commit = _join_first("tpc_commit")
    tpc_recover = _join_first("tpc_recover")
    tpc_rollback = _join_first("tpc_rollback")

    def _set_autocommit(self, is_on: bool) -> None:
        _adopt_transaction(self)
        set_autocommit(self, is_on)

    autocommit: Any = property(_MEMBERS["autocommit"].__get__, _set_autocommit)

    @property
    def status(self) -> int:
        """The functions of psycopg2.extras that look up a type call rollback() if no transaction was open."""
        status = get_library_status(self)
        is_ordinary = status == extensions.STATUS_READY and isinstance(get_claim_by_id(id(self)), FlaggedBranch)
        return extensions.STATUS_BEGIN if is_ordinary else status

    @property
    def pgconn_ptr(self) -> int | None:
        self._lend_handle()
        return super().pgconn_ptr

    def get_native_connection(self) -> Any:
        self._lend_handle()
        return super().get_native_connection()  # type: ignore[no-untyped-call]

    def cursor(self, name: Any = None, cursor_factory: Any = None, *args: Any, **kwargs: Any) -> Any:
        default: Any = self.cursor_factory
        if name is None and cursor_factory is None and getattr(default, "_gavel_is_strict", False):
            return super().cursor(None, None, *args, **kwargs)
        factory = cursor_factory or default or extensions.cursor
        if isinstance(factory, type) and issubclass(factory, extensions.cursor):
            guarded = guard_cursors(factory, self._gavel_is_strict, name is not None)
            return super().cursor(name, guarded, *args, **kwargs)
        if self._gavel_is_strict:
            raise TypeError(f"cursor_factory must be a class (got {factory!r})")
        cursor = super().cursor(name, factory, *args, **kwargs)
        try:
            cursor.__class__ = guard_cursors(type(cursor), False, name is not None)
        except TypeError:  # The library's own class is a type of C.
            self._lend_handle()
        return cursor

    def lobject(self, *args: Any, **kwargs: Any) -> Any:
        note_hidden_reads(self)
        return call_guarded(self, partial(super().lobject, *args, **kwargs), is_strict=self._gavel_is_strict)

    def commit(self) -> None:
        _call_joined(self, partial(call_guarded, self, super().commit, Kind.COMMIT, is_strict=self._gavel_is_strict))

    def rollback(self) -> None:
        if (get_claim_by_id(id(self)) is None and not list_entered()) or self.closed:
            super().rollback()
        elif self.get_transaction_status() != extensions.TRANSACTION_STATUS_IDLE:
            guarded = partial(call_guarded, self, super().rollback, Kind.ROLLBACK, is_strict=self._gavel_is_strict)
            _call_joined(self, guarded)
        elif get_library_status(self) == extensions.STATUS_READY:
            super().rollback()
        else:  # The call would erase the trace of a hidden COMMIT.
            _call_joined(self, super().rollback)

    def close(self) -> None:
        """A closed connection would look like a rollback, so the check for a hidden COMMIT comes first."""
        try:
            if not self.closed and get_library_status(self) == extensions.STATUS_BEGIN:
                claim = get_claim_by_id(id(self))
                if self.get_transaction_status() == extensions.TRANSACTION_STATUS_IDLE:
                    if not isinstance(claim, Guard):
                        _call_joined(self, super().close)
                elif isinstance(claim, FlaggedBranch):
                    claim.check_hidden_calls()
        finally:
            super().close()

    def _lend_handle(self) -> None:
        _adopt_transaction(self)
        self._gavel_has_lent_handle = True
