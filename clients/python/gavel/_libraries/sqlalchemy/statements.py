"""Admits each statement on a joined connection before it reaches the driver.

The library's adapters for asyncio hold a mutex during a call, so a statement could not wait for its turn below them.
"""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any

from ..._branch.admission import admit_statement
from .pools import run_from_library
from .views import identify_first_fetch


def watch_dialect(dialect: Any) -> None:
    """No event can enclose a statement, and still let the program's listeners for that event run."""
    if not hasattr(dialect, "_gavel_is_watched"):
        dialect._gavel_is_watched = True
        for name in "do_execute", "do_executemany", "do_execute_no_params":
            setattr(dialect, name, functools.partial(_execute, getattr(dialect, name)))


def _execute(send: Callable[..., object], cursor: object, text: str, *args: Any, **kwargs: Any) -> object:
    context = kwargs.get("context") or (args[-1] if args else None)
    connection: Any = getattr(context, "root_connection", None)
    branch = getattr(connection, "_gavel_branch", None)
    if branch is None or not (branch.is_held() and (branch.scope.helpers or connection._gavel_users.needs_resume())):
        return send(cursor, text, *args, **kwargs)
    admission = admit_statement(branch, getattr(connection, "_gavel_helper", None), text, parameters=args[:-1])
    with run_from_library(admission, branch.scope.asynchronous):
        connection._gavel_users.resume(connection)
        result = send(cursor, text, *args, **kwargs)
        identify_first_fetch(context, cursor)
        return result
