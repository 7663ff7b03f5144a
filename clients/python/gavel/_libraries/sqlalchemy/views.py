"""Shows which transaction sends a statement on a connection that several sessions share.

Each session's transaction gets a *view*: a second Connection object with the same `__dict__`. The program can keep the
result of `session.connection()` and the result of `join`, and their statements have separate settings, turns and
execution options.

Some events get the view, and others the connection. Listeners match them in dictionaries, so the two are equal.
"""

from __future__ import annotations

import contextlib
import functools
import sys
from collections.abc import Callable, Mapping
from typing import Any

from sqlalchemy import util
from sqlalchemy.engine import Connection, CursorResult

from ..._branch.helpers import Helper
from ..._branch.mutex import ConnectionMutex
from ..branches import Sender
from ..compatibility import is_called_by_program
from . import private_names
from .lending import LentConnection, lend_driver
from .pools import enter_from_library, run_from_library

# Each statement reads `connection` several times from this module of the library.
_ENGINE_GLOBALS = vars(sys.modules[Connection.__module__])

_Wrapper = Callable[[Callable[..., Any]], Callable[..., Any]]


def create_view(connection: Any, sender: Sender | None, helper: Helper | None, options: Mapping[str, Any]) -> Any:
    """Returns a connection whose statements belong to an inner transaction. Only PostgreSQL has a `sender`."""
    private_names.OPEN_CONNECTION.require_once(connection)
    set_outer(connection, sender.settings.outer if sender else None)
    view: Any = object.__new__(_derive_view_class(connection.__class__))
    view.__dict__, view._gavel_sender, view._gavel_original = vars(connection), sender, connection
    view._gavel_helper, view._execution_options = helper, util.immutabledict(options)
    view._gavel_info = None
    return view


def separate_info(view: Any) -> None:
    """Gives a view a copy of `info`, because a listener may note there which settings the view's session has."""
    view._gavel_info = dict(view.info), dict(view.info)


def merge_info(view: Any) -> None:
    """Passes a view's changes of `info` to the connection, at the end of its session."""
    copies, view._gavel_info = view._gavel_info, None
    if copies and not (view.closed or view.invalidated):
        (own, original), shared = copies, view.info
        for key in original.keys() - own.keys():
            shared.pop(key, None)
        shared.update({key: value for key, value in own.items() if key not in original or original[key] is not value})


def hold_connection(connection: Any) -> contextlib.AbstractContextManager[None]:
    """Returns a block in which no other task or thread uses a joined connection."""
    if (branch := getattr(connection, "_gavel_branch", None)) is None:
        return contextlib.nullcontext()
    mutex: ConnectionMutex = run_from_library(branch.connection_mutex.acquire(), branch.scope.asynchronous)
    return mutex


def set_outer(connection: Any, outer: Sender | None) -> None:
    watch_senders(connection)
    connection._gavel_sender = outer


def watch_senders(connection: Any) -> None:
    """Must come before the program gets a connection that sessions may share."""
    if not hasattr(connection, "_gavel_sender"):
        connection.__class__, connection._gavel_sender = _derive_sending_class(connection.__class__), None


def get_original(bind: Any) -> Any:
    """Returns the connection behind a view. Other binds pass through."""
    return getattr(bind, "_gavel_original", bind)


def is_stream(result: object) -> bool:
    """Reports whether the server runs the query while the program fetches its rows."""
    return isinstance(result, CursorResult) and result.cursor is not None and _wants_stream(result.context)


def _wants_stream(context: Any) -> bool:
    streams_by_default = getattr(context.dialect, "server_side_cursors", False)
    return bool(context.execution_options.get("stream_results", streams_by_default))


def identify_first_fetch(context: Any, cursor: object) -> None:
    """Must follow the execution of a statement. The library fetches a stream's first row before it has a result."""
    sender = getattr(context.root_connection, "_gavel_sender", None)
    if sender and _wants_stream(context) and context.cursor is cursor:
        _identify_fetches(context, context, sender)


def _identify_fetches(stream: Any, context: Any, sender: Sender) -> None:
    if not isinstance(stream.cursor, _WatchedCursor):
        query = context.root_connection, context.statement, context.parameters
        wrap_fetches(stream, lambda fetch: functools.partial(_fetch_rows, query, sender, fetch))


def wrap_fetches(stream: Any, wrap: _Wrapper) -> None:
    stream.cursor = _WatchedCursor(stream.cursor, wrap)


class _WatchedCursor:
    """SQLAlchemy has no event for a fetch."""

    def __init__(self, cursor: object, wrap: _Wrapper) -> None:
        self._cursor, self._wrap = cursor, wrap

    def __getattr__(self, name: str) -> Any:
        member = getattr(self._cursor, name)
        return self._wrap(member) if name.startswith("fetch") else member


def _fetch_rows(query: Any, sender: Sender, fetch: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    connection, text, executions = query
    block = sender.settings.fetch(sender, text, executions)
    with hold_connection(connection), enter_from_library(block, connection.dialect.is_async):
        return sender.call(fetch, *args, **kwargs)


@functools.cache
def _derive_sending_class(base: Any) -> Any:
    def identify_sender(name: str) -> Callable[..., Any]:
        def method(connection: Any, *args: Any, **kwargs: Any) -> Any:
            if (sender := connection._gavel_sender) is None:
                return getattr(base, name)(connection, *args, **kwargs)
            result = sender.call(getattr(base, name), connection, *args, **kwargs)
            if is_stream(result):
                _identify_fetches(result, result.context, sender)
            return result

        return method

    def get_pooled(connection: Any) -> Any:
        caller = sys._getframe().f_back
        if (caller and caller.f_globals is _ENGINE_GLOBALS) or not is_called_by_program(caller):
            return base.connection.fget(connection)
        lend_driver(connection)
        pooled = base.connection.fget(connection)
        return LentConnection(pooled, connection) if getattr(connection, "_gavel_branch", None) else pooled

    methods = {name: identify_sender(name) for name in ("execute", "exec_driver_sql", "scalar")}
    return type(base.__name__, (base,), {"__module__": base.__module__, "connection": property(get_pooled), **methods})


@functools.cache
def _derive_view_class(base: Any) -> Any:
    def is_equal(view: Any, other: object) -> bool:
        # The library finds the AsyncConnection of a connection in a dictionary, and each view needs a separate one.
        return view is other or (
            get_original(other) is view._gavel_original and is_called_by_program(sys._getframe().f_back)
        )

    def get_info(view: Any) -> Any:
        return view._gavel_info[0] if view._gavel_info else base.info.fget(view)

    members = {"__eq__": is_equal, "__hash__": lambda view: hash(view._gavel_original), "info": property(get_info)}
    slots = "_gavel_sender", "_gavel_original", "_gavel_helper", "_gavel_info", "_execution_options"
    return type(base.__name__, (base,), {"__module__": base.__module__, "__slots__": slots, **members})
