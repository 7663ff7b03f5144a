"""Replaces methods of single connections and sessions. Wrappers that the program has set on them stay in effect."""

from __future__ import annotations

import contextlib
import weakref
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Any

from ..._branch.branch import STRAY_COMMIT
from ..._scope import find_claim

_ignores_ends = ContextVar("gavel_ignores_ends", default=False)


@contextlib.contextmanager
def ignore_ends() -> Iterator[None]:
    """Returns a block in which commit() and rollback() of a screened object do nothing."""
    token = _ignores_ends.set(True)
    try:
        yield
    finally:
        _ignores_ends.reset(token)


@contextlib.contextmanager
def replace_method(target: object, name: str, method: Callable[..., None]) -> Iterator[None]:
    replaced = vars(target).get(name)
    setattr(target, name, method)
    try:
        yield
    finally:
        delattr(target, name)
        if replaced is not None:
            setattr(target, name, replaced)


def screen_methods(target: Any, *methods: str) -> bool:
    """Has methods of a connection or session check whose call it is. Reports whether this is the first time.

    The driver's guard would be too late. A session takes any connection of its pool, and an error from below changes
    the state of the library, which the next transaction may be using.
    """
    if "_gavel_is_screened" in vars(target) or not hasattr(target, "rollback"):
        return False
    target._gavel_is_screened = True
    for name in methods:
        _screen_method(target, name)
    return True


def _screen_method(target: Any, name: str) -> None:
    # A strong reference would keep a connection from its pool after the program has dropped it.
    get_target, replaced = weakref.ref(target), vars(target).get(name)

    def call(*args: Any, **kwargs: Any) -> Any:
        if name in ("commit", "rollback") and _ignores_ends.get():
            return None
        owner = get_target()
        claim = find_claim(owner)
        if claim is not None and name != "rollback":
            claim.scope.check()
            if name == "commit":
                claim.scope.has_refused_work = True
                raise claim.scope.fail(STRAY_COMMIT)
        return replaced(*args, **kwargs) if replaced else getattr(type(owner), name)(owner, *args, **kwargs)

    setattr(target, name, call)


def discard_at_close(connection: Any) -> None:
    """Keeps a connection from going back to its pool. Until then, the program can use its database session."""
    # A strong reference would keep a connection open that the program has dropped.
    get_connection, replaced = weakref.ref(connection), vars(connection).get("close")

    def close() -> None:
        target: Any = get_connection()
        if not target.closed:
            target.invalidate()
        replaced() if replaced else type(target).close(target)

    if not hasattr(connection, "_gavel_is_discarded"):
        connection._gavel_is_discarded, connection.close = True, close
    connection.connection.invalidate(soft=True)  # The garbage collector returns a connection without close().
