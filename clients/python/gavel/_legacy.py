"""The behaviour of version 0.3.0, which a client has until its first `register`.

A join takes over the transaction of a library's enclosing block. A later rollback of that block cannot undo the commit,
so the rollback is reported.
"""

from __future__ import annotations

import contextlib
import functools
import weakref
from collections.abc import Callable
from typing import Any

from ._errors import Committed, log
from ._policy import Policy
from ._scope import Scope

# The key is the library's transaction object, or else its connection.
_takeovers: weakref.WeakKeyDictionary[object, Takeover] = weakref.WeakKeyDictionary()


class LegacyPolicy(Policy):
    is_ambient = False
    allows_repeated_join = False
    joins_within_outer_block = True
    adds_native_classes = False
    aligns_library_events = False
    manages_django = False

    def check_work(self, work: object) -> None:
        pass

    def note_nesting(self) -> None:
        warn_of_nesting()

    def note_takeover(self) -> None:
        warn_of_takeover()

    def watch_outer_block(self, connection: object, scope: Scope, resource: str) -> None:
        Takeover(connection, scope, resource)  # The driver sees the end of its own blocks.


@functools.cache
def warn_of_nesting() -> None:
    log.warning(
        "a transaction within another one commits separately, even if the outer one rolls back: call client.register "
        "to make it join, or pass separate=True"
    )


@functools.cache
def warn_of_takeover() -> None:
    log.warning(
        "join has taken over an open transaction, so an outer block cannot roll its work back: join first, or call "
        "client.register to refuse such a join"
    )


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
