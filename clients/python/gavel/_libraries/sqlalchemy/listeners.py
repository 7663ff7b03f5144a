"""Repeats the listeners that run when a transaction takes a connection, because a block takes only one.

The pool has sent "checkout" for the first user. Each later user gets "checkin" and then "checkout", so the two events
alternate, as on a real connection. The pool's reset and its pre-ping are not repeated.
"""

from __future__ import annotations

import contextvars
from collections.abc import Callable, Iterable
from typing import Any

from . import private_names
from .lending import Proxy
from .patches import ignore_ends
from .pools import enter_from_library
from .views import hold_connection

# The library's own listener sets the isolation level, which a transaction cannot change.
_OWN_MODULES = ("gavel.", "sqlalchemy.engine.default")
_TRANSACTION_METHODS = ("commit", "rollback", "autocommit", "set_autocommit")


class Users:
    """The users of one joined connection: the view of each session, and the connection that `join` returns."""

    def __init__(self) -> None:
        # At MySQL, only the listeners can restore what they have set. These calls repeat them, by the id of the user.
        self._check_outs: dict[int, Callable[[], None]] = {}
        self._last_id = 0

    def add(self, user: Any, engine: Any, *, has_checked_out: bool) -> None:
        """Runs the listeners that a new user has not had, up to "engine_connect"."""
        if not _list_listeners(engine.pool.dispatch.checkout, engine.dispatch.engine_connect):
            return
        if user.dialect.name != "postgresql":
            context = contextvars.copy_context()
            self._check_outs[id(user)] = lambda: context.copy().run(_check_out, user, engine)
        if not has_checked_out:
            with hold_connection(user):
                self._last_id = id(user)
                _check_out(user, engine)
        elif not self._last_id:
            self._last_id = id(user)

    def needs_resume(self) -> bool:
        return len(self._check_outs) > 1

    def resume(self, user: object) -> None:
        """Repeats a user's listeners if those of another user have run since. The caller must hold the connection."""
        if self._last_id != id(user) and (check_out := self._check_outs.get(id(user))):
            self._last_id = id(user)
            check_out()


def _check_out(connection: Any, engine: Any) -> None:
    pooled, events = connection.connection, engine.pool.dispatch
    private_names.POOL_RECORD.require_once(pooled)
    driver, record = _SharedConnection(pooled.dbapi_connection), pooled._connection_record

    def call_listeners() -> None:
        for listener in _list_listeners(events.checkin):
            listener(driver, record)
        for listener in _list_listeners(events.checkout):
            listener(driver, record, _SharedConnection(pooled))
        with ignore_ends():
            for listener in _list_listeners(engine.dispatch.engine_connect):
                listener(connection)

    if sender := getattr(connection, "_gavel_sender", None):
        with enter_from_library(sender.settings.check_out(sender), connection.dialect.is_async):
            sender.call(call_listeners)
    else:
        call_listeners()


def _list_listeners(*events: Iterable[Callable[..., object]]) -> list[Callable[..., object]]:
    listeners = (listener for event in events for listener in event)
    return [listener for listener in listeners if not str(getattr(listener, "__module__", "")).startswith(_OWN_MODULES)]


class _SharedConnection(Proxy):
    """A driver's connection for a listener. Only the block's end may commit, so its transaction methods do nothing."""

    def __getattr__(self, name: str) -> Any:
        member = getattr(self._gavel_target, name)
        return _do_nothing if name in _TRANSACTION_METHODS and callable(member) else member

    def __setattr__(self, name: str, value: object) -> None:
        if name != "autocommit":
            setattr(self._gavel_target, name, value)


def _do_nothing(*_: object) -> None:
    pass
