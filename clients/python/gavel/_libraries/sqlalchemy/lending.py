"""Shows which session sends a statement on the driver's connection, which all sessions of a block share.

The program may keep the result of `Connection.connection`, or its cursor, while another session uses the connection.
Each use of such an object therefore makes its session the borrower again.
"""

from __future__ import annotations

import contextlib
import weakref
from collections.abc import Callable
from typing import Any

from ..._branch.helpers import set_borrower

_SENDING_METHODS = ("execute", "executemany", "callproc", "stream", "copy", "copy_from", "copy_to", "copy_expert")


def lend_driver(user: Any) -> None:
    """Makes a connection or view the sender of the current code's calls on the driver's connection."""
    set_borrower(getattr(user, "_gavel_branch", None), getattr(user, "_gavel_helper", None))
    if user._gavel_sender:
        user._gavel_sender.lend_driver()


class Proxy:
    """Passes for its target."""

    def __init__(self, target: Any) -> None:
        vars(self)["_gavel_target"] = target

    @property  # type: ignore[misc]
    def __class__(self) -> Any:
        return self._gavel_target.__class__

    def __getattr__(self, name: str) -> Any:
        return getattr(self._gavel_target, name)

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self._gavel_target, name, value)

    def __eq__(self, other: object) -> bool:
        return getattr(other, "_gavel_target", other) is self._gavel_target

    def __hash__(self) -> int:
        return hash(self._gavel_target)


class LentConnection(Proxy):
    """The pool's connection, as one user of a joined connection sees it."""

    def __init__(self, pooled: Any, user: Any) -> None:
        super().__init__(pooled)
        # A strong reference would keep a connection from its pool after the program has dropped it.
        vars(self)["_gavel_user"] = weakref.ref(user)

    def __getattr__(self, name: str) -> Any:
        get_user = self._gavel_user
        _lend_again(get_user)
        member = getattr(self._gavel_target, name)
        if name in ("cursor", "execute"):
            return lambda *args, **kwargs: _bind_cursor(member(*args, **kwargs), get_user)
        return member


def _lend_again(get_user: Callable[[], Any]) -> None:
    if (user := get_user()) is not None and user._gavel_branch:
        lend_driver(user)


def _bind_cursor(cursor: Any, get_user: Callable[[], Any]) -> Any:
    """psycopg2's functions reject a proxy, and other cursors have slots, so the cursor gets a subclass."""
    base = cursor.__class__

    def bind(name: str) -> Callable[..., Any]:
        def method(self: Any, *args: Any, **kwargs: Any) -> Any:
            _lend_again(get_user)
            return getattr(base, name)(self, *args, **kwargs)

        return method

    methods = {name: bind(name) for name in _SENDING_METHODS if hasattr(base, name)}
    with contextlib.suppress(TypeError):  # The C cursor of a plain psycopg2 connection bypasses gavel in any case.
        cursor.__class__ = type(base.__name__, (base,), {"__module__": base.__module__, "__slots__": (), **methods})
    return cursor
