"""Shows which transaction sends a statement on a connection that several sessions share.

Each session's transaction gets a *view*: a second Connection object with the same `__dict__`. The program can keep the
result of `session.connection()` and the result of `join`, and their statements have separate local settings.

Some events get the view, and others the connection. Listeners match them in dictionaries, so the two are equal.
"""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable
from typing import Any

from sqlalchemy.engine import Connection, CursorResult

from ..branches import Sender
from ..compatibility import is_called_by_program

# Each statement reads `connection` several times from this module of the library.
_ENGINE_GLOBALS = vars(sys.modules[Connection.__module__])

_Wrapper = Callable[[Callable[..., Any]], Callable[..., Any]]


def create_view(connection: Any, sender: Sender) -> Any:
    """Returns a connection whose statements belong to an inner transaction."""
    set_outer(connection, sender.settings.outer)
    view: Any = object.__new__(_derive_view_class(connection.__class__))
    view.__dict__, view._gavel_sender, view._gavel_original = vars(connection), sender, connection
    sender.settings.kept.append(view)  # It may be a weak key that a listener needs at the block's commit.
    return view


def set_outer(connection: Any, outer: Sender) -> None:
    if not hasattr(connection, "_gavel_sender"):
        connection.__class__ = _derive_sending_class(connection.__class__)
    connection._gavel_sender = outer


def get_original(bind: Any) -> Any:
    """Returns the connection behind a view. Other binds pass through."""
    return getattr(bind, "_gavel_original", bind)


def is_stream(result: object) -> bool:
    """Reports whether the server runs the query while the program fetches its rows."""
    if not isinstance(result, CursorResult) or result.cursor is None:
        return False
    streams_by_default = getattr(result.dialect, "server_side_cursors", False)
    return bool(result.context.execution_options.get("stream_results", streams_by_default))


def wrap_fetches(stream: Any, wrap: _Wrapper) -> None:
    stream.cursor = _WatchedCursor(stream.cursor, wrap)


class _WatchedCursor:
    """SQLAlchemy has no event for a fetch."""

    def __init__(self, cursor: object, wrap: _Wrapper) -> None:
        self._cursor, self._wrap = cursor, wrap

    def __getattr__(self, name: str) -> Any:
        member = getattr(self._cursor, name)
        return self._wrap(member) if name.startswith("fetch") else member


def _fetch_rows(sender: Sender, fetch: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    sender.settings.prepare_hidden_calls(sender)
    return sender.call(fetch, *args, **kwargs)


@functools.cache
def _derive_sending_class(base: Any) -> Any:
    def identify_sender(name: str) -> Callable[..., Any]:
        def method(connection: Any, *args: Any, **kwargs: Any) -> Any:
            sender = connection._gavel_sender
            result = sender.call(getattr(base, name), connection, *args, **kwargs)
            if is_stream(result):
                wrap_fetches(result, lambda fetch: functools.partial(_fetch_rows, sender, fetch))
            return result

        return method

    def get_pooled(connection: Any) -> Any:
        caller = sys._getframe().f_back
        if not (caller and caller.f_globals is _ENGINE_GLOBALS) and is_called_by_program(caller):
            connection._gavel_sender.lend_driver()
        return base.connection.fget(connection)

    methods = {name: identify_sender(name) for name in ("execute", "exec_driver_sql", "scalar")}
    return type(base.__name__, (base,), {"__module__": base.__module__, "connection": property(get_pooled), **methods})


@functools.cache
def _derive_view_class(base: Any) -> Any:
    def is_equal(view: Any, other: object) -> bool:
        # The library finds the AsyncConnection of a connection in a dictionary, and each view needs a separate one.
        return view is other or (
            get_original(other) is view._gavel_original and is_called_by_program(sys._getframe().f_back)
        )

    members = {"__eq__": is_equal, "__hash__": lambda view: hash(view._gavel_original)}
    slots = "_gavel_sender", "_gavel_original"
    return type(base.__name__, (base,), {"__module__": base.__module__, "__slots__": slots, **members})
