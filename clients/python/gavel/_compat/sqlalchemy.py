"""Joins within a block of SQLAlchemy, and notices how that block ends after gavel has committed its transaction.

The library's events cannot show that. A transaction that has ended raises none, and close() raises the same event as
rollback(). A close() is not reported, because programs end each connection that way.
"""

from __future__ import annotations

import asyncio
import functools
import sys
import traceback
from typing import Any

from sqlalchemy import util
from sqlalchemy.engine import Connection
from sqlalchemy.orm import SessionTransaction

from .._branch.branch import Branch
from .._libraries.sqlalchemy import private_names
from .._libraries.sqlalchemy.adapters import BaseAdapter, ConnectionAdapter, SessionAdapter, has_changes
from .._scope import Scope
from .takeover import Takeover, find_takeover

# The rollback of a later transaction of gavel is not the end of the outer block.
_OWN_ROLLBACKS = ConnectionAdapter._roll_back.__code__, SessionAdapter._roll_back.__code__


class _LegacyAdapter(BaseAdapter):
    hides_unproven_rollback = False

    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        # The transaction objects that the joins have taken over, by their connection or session.
        self._outer_blocks: dict[object, Any] = {}
        self._has_unsent_outer_work = False
        # This is the program's task. The commit runs in another task.
        self._task_id = id(asyncio.current_task()) if self._scope.asynchronous and self._scope.allows_takeover else None

    async def attach(self, scope: Scope, resource: str, bind: object) -> Branch:
        branch = await self._call_library(self._create_branch, resource, bind)
        link = next(link for link in self._links if link.branch is branch)
        if not branch.is_enclosed and (self._target in self._outer_blocks or link.connection in self._outer_blocks):
            branch.driver.is_enclosed = True
        return branch

    def defer_listeners(self, target: Any, name: str) -> None:
        """The listeners run before the branch begins."""

    def _check_nothing_unsent(self) -> None:
        """A session that has not joined is outside the transaction."""

    async def after_commit(self) -> None:
        try:
            await super().after_commit()
        finally:
            self._watch_outer_blocks()

    def _watch_outer_blocks(self) -> None:
        for link in self._links:
            if link.connection is not self._target and (block := self._outer_blocks.get(link.connection)):
                takeover = BlockTakeover(block, self._scope, link.branch.resource, self._task_id)
                takeover.is_implicit = not (link.branch.has_outer_work or link.connection._trans_context_manager)
        changed = [link.branch for link in self._links if link.branch.has_outer_work or self._has_unsent_outer_work]
        if changed and (block := self._outer_blocks.get(self._target)):
            resources = ", ".join(branch.resource for branch in changed)
            BlockTakeover(block, self._scope, resources, self._task_id).watch_owner(self._target)


class LegacyConnectionAdapter(_LegacyAdapter, ConnectionAdapter):
    def _join_outer_block(self, owner: Any) -> None:
        if owner._trans_context_manager:
            self._outer_blocks[owner] = find_outermost_block(owner)
        else:  # A bare begin() looks like the automatic begin before a statement.
            self._scope.policy.note_takeover()


class LegacySessionAdapter(_LegacyAdapter, SessionAdapter):
    def _join_outer_block(self, owner: Any) -> None:
        if owner is self._target:
            self._outer_blocks[owner], self._has_unsent_outer_work = find_outermost_block(owner), has_changes(owner)
            can_join = self._scope.allows_takeover or not self._has_unsent_outer_work
        else:
            self._outer_blocks[owner] = owner.get_transaction()
            can_join = not _needs_savepoint(self._target, owner)
        if not can_join:
            super()._join_outer_block(owner)


def _needs_savepoint(session: Any, connection: Any) -> bool:
    """Reports whether the session's transaction is a savepoint, which it could not release after a commit."""
    is_nested = connection.in_nested_transaction() and not session.in_nested_transaction()
    return is_nested or getattr(session, "join_transaction_mode", "") == "create_savepoint"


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
        if any(frame.f_code in _OWN_ROLLBACKS for frame, _ in traceback.walk_stack(sys._getframe())):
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
