"""Notices how a block of SQLAlchemy ends after gavel has committed its transaction.

The library's events cannot show that. A transaction that has ended raises none, and close() raises the same event as
rollback(). A close() is not reported, because programs end each connection that way.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import sys
from collections.abc import Iterator
from contextvars import ContextVar
from typing import Any

from sqlalchemy import util
from sqlalchemy.engine import Connection
from sqlalchemy.orm import SessionTransaction

from ..._legacy import Takeover, find_takeover
from ..._scope import Scope
from . import private_names

_is_own_rollback = ContextVar("gavel_own_rollback", default=False)


@contextlib.contextmanager
def own_rollback() -> Iterator[None]:
    """Encloses the rollback of a later transaction of gavel, which is not the end of the outer block."""
    token = _is_own_rollback.set(True)
    try:
        yield
    finally:
        _is_own_rollback.reset(token)


def find_outermost_block(target: Any) -> Any:
    """Returns the transaction object of the outermost begin() of a connection or session."""
    if target._trans_context_manager:
        private_names.ENTERED_BLOCK.require(target._trans_context_manager)
    block = target._trans_context_manager or target.get_transaction()
    while outer := getattr(block, "_outer_trans_ctx", None):
        block = outer
    return block


class BlockTakeover(Takeover):
    #: A statement such as SET may have begun the transaction, so the connection's rollback() is about later work.
    is_implicit = False

    def __init__(self, block: Any, scope: Scope, resource: str, task_id: int | None) -> None:
        super().__init__(block, scope, resource)
        self._task_id = task_id
        # The transactions of a connection have slots, so only a subclass can replace their methods.
        block.__class__ = _derive_watched_class(block.__class__)

    def watch_owner(self, target: object) -> None:
        """Watches the connection or session too, which no longer passes its calls to a block that has ended."""
        self.call_after(target, "rollback", self.report_explicit_rollback)
        for name in "begin", "commit", "close", "reset", "invalidate":
            if hasattr(target, name):
                self.call_after(target, name, self.end)

    def is_for_later_work(self, caller: object) -> bool:
        """Reports whether a rollback by this session or connection means to undo only the work since the commit."""
        return isinstance(caller, SessionTransaction) or (self.is_implicit and isinstance(caller, Connection))

    def report_explicit_rollback(self) -> None:
        if _is_own_rollback.get():
            return
        if self._task_id and self._task_id != id(asyncio.current_task()):
            self.log_rollback()  # The task that called gather() or shield() may have an exception in flight.
            return
        # The library's greenlet does not see the exception that the program's coroutine is handling.
        in_coroutine = util.await_only(_get_handled_exception()) if self._task_id else None
        self.report_rollback(sys.exc_info()[1] or in_coroutine)


async def _get_handled_exception() -> BaseException | None:
    return sys.exc_info()[1]


def _get_callers_variable(name: str) -> Any:
    """Returns a variable of the library's function that has called the current method, or None."""
    caller = sys._getframe(1).f_back
    is_library = caller and caller.f_globals.get("__name__", "").startswith("sqlalchemy.")
    return caller.f_locals.get(name) if caller and is_library else None


@functools.cache
def _derive_watched_class(base: Any) -> Any:
    if base.__module__ == __name__:
        return base

    class WatchedTransaction(base):  # type: ignore[misc]
        __slots__ = ()

        def rollback(self, *args: Any, **kwargs: Any) -> None:
            takeover, caller = find_takeover(self), _get_callers_variable("self")
            if not isinstance(takeover, BlockTakeover) or takeover.is_for_later_work(caller):
                super().rollback(*args, **kwargs)
                return
            if self.is_active:
                super().rollback(*args, **kwargs)
            takeover.report_explicit_rollback()

        def commit(self, *args: Any, **kwargs: Any) -> None:
            super().commit(*args, **kwargs)
            if takeover := find_takeover(self):
                takeover.end()

        def _transaction_is_closed(self, *args: Any, **kwargs: Any) -> Any:
            """Only __exit__ calls this. The `with` statement has looked up __exit__ before the class was replaced."""
            if takeover := find_takeover(self):
                takeover.end()
                if (error := _get_callers_variable("value")) is not None:
                    takeover.report_rollback(error)
            return super()._transaction_is_closed(*args, **kwargs)

    return WatchedTransaction
