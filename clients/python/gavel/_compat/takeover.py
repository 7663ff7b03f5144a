"""After a join has taken over a library's block, a rollback of that block cannot undo the commit, and is reported."""

from __future__ import annotations

import contextlib
import functools
import sys
import weakref
from collections.abc import Awaitable, Callable
from typing import Any

from .._errors import Committed, log
from .._libraries.driver_adapter import DriverAdapter
from .._libraries.find_driver import find_driver
from .._scope import Scope

# The key is the library's transaction object, or else its connection.
_takeovers: weakref.WeakKeyDictionary[object, Takeover] = weakref.WeakKeyDictionary()


def find_takeover(block: object) -> Takeover | None:
    return _takeovers.get(block)


class Takeover:
    """The latest commit within one block. It is kept until that block ends."""

    def __init__(self, block: object, scope: Scope, resource: str) -> None:
        if earlier := find_takeover(block):
            earlier.end()
        self._block = weakref.ref(block)
        self._id = scope.id
        self._message = (
            f"an outer block has rolled back, but {scope} is committed at {', '.join(scope.owner.handles)}, with the "
            f"block's earlier work at {resource}; do not repeat the work: join before that block begins or, in a "
            "test, use gavel.testing"
        )
        self._replaced_methods = contextlib.ExitStack()
        _takeovers[block] = self

    def end(self) -> None:
        """Stops watching the block."""
        self._replaced_methods.close()
        if (block := self._block()) is not None:
            _takeovers.pop(block, None)

    def report_rollback(self, in_flight: BaseException | None) -> None:
        """Raises Committed. If an exception is in flight, that gets a note instead, and the rollback is logged."""
        self.end()
        if in_flight is None:
            raise Committed(self._message, id=self._id, reason="OUTER_BLOCK_ROLLED_BACK")
        self.log_rollback()
        if hasattr(in_flight, "add_note"):  # since Python 3.11
            in_flight.add_note(self._message)

    def log_rollback(self) -> None:
        self.end()
        log.error("%s", self._message)

    def call_after(self, target: object, name: str, hook: Callable[[], None]) -> None:
        """Until the block ends, calls a hook after each successful call of a method."""
        # A strong reference would keep a connection from its pool after the program has dropped it.
        reference, replaced = weakref.ref(target), vars(target).get(name)

        def call(*args: Any, **kwargs: Any) -> Any:
            method = replaced or functools.partial(getattr(type(reference()), name), reference())
            result = method(*args, **kwargs)
            hook()
            return result

        def restore() -> None:
            if getattr(reference(), name, None) is call:
                delattr(reference(), name)
                if replaced:
                    setattr(reference(), name, replaced)

        setattr(target, name, call)
        self._replaced_methods.callback(restore)


class PsycopgAdapter(DriverAdapter):
    async def after_commit(self) -> None:
        if self._branch.has_outer_work:
            connection: Any = self._driver.key
            takeover = Takeover(connection, self._branch.scope, self._branch.resource)
            connection.wait.on_block_exit = functools.partial(_exit_outer_block, takeover)


async def _exit_outer_block(takeover: Takeover, call: Awaitable[Any], block: Any, error: BaseException | None) -> Any:
    takeover.end()
    try:
        is_swallowed = await call
    except block.connection.Error as failure:
        # The block was a savepoint. A program could take the driver's error for a rollback, and repeat the work.
        takeover.report_rollback(None if error is None else failure)
        raise
    if error is not None or block.force_rollback:
        takeover.report_rollback(None if is_swallowed else error)
    return is_swallowed


class DjangoAdapter(DriverAdapter):
    def __init__(self, database: Any) -> None:
        if not database.in_atomic_block or database.vendor == "mysql":
            advice = f'write `with gavel.django.atomic("{database.alias}", …)`'
            raise TypeError(f"a connection of Django cannot join: {advice}")
        super().__init__(find_driver(database.connection))
        self._driver.is_enclosed = True
        self._driver.is_in_savepoint = any(database.savepoint_ids)
        # django.db.connection is a proxy, whose methods are bound to the real connection.
        self._database = database.get_autocommit.__self__

    async def after_commit(self) -> None:
        if self._branch.has_outer_work:
            takeover = Takeover(self._database, self._branch.scope, self._branch.resource)
            takeover.call_after(self._database, "rollback", lambda: takeover.report_rollback(sys.exc_info()[1]))
            for name in "commit", "close":
                takeover.call_after(self._database, name, takeover.end)

    async def before_prepare(self) -> None:
        if self._database.needs_rollback:
            raise self._branch.scope.fail("Django has marked the block for rollback", resource=self._branch.resource)
