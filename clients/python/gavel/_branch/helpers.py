"""A helper is a session's transaction within a block, or an inner block. All helpers share the block's connections."""

from __future__ import annotations

import asyncio
import threading
import time
import weakref
from collections.abc import Callable
from contextvars import ContextVar

from .._scope import Scope

# The inner blocks around the current code, and the sessions that have taken a turn in its context.
_enclosing: ContextVar[tuple[Helper, ...]] = ContextVar("gavel_helpers", default=())
# The users that have taken a driver's connection, the latest one last. Each has the id of the branch, and its session.
_borrowers: ContextVar[tuple[tuple[int, Helper | None], ...]] = ContextVar("gavel_borrowers", default=())


def get_flow(scope: Scope) -> object:
    """Returns a value that identifies the current task or thread. A new task can have the `id` of an ended one."""
    try:
        task = asyncio.current_task() if scope.asynchronous else None
    except RuntimeError:  # A task has started this thread.
        task = None
    return weakref.ref(task) if task else threading.get_ident()


class Helper:
    """A context can outlive its helpers, so a helper drops its references at its end."""

    def __init__(self, scope: Scope, *, is_session: bool = False) -> None:
        self.scope: Scope | None = scope
        self.is_session = is_session
        #: The task or thread that has begun the helper. It cannot end the helper while it waits.
        self.flow = get_flow(scope)
        #: One item for each running statement of the helper, or of the work within it.
        self.running: list[object] = []
        #: When the last of those statements has ended, by time.monotonic.
        self.active_at = time.monotonic()
        #: The number of its statements that have taken a lock, or anything else that a savepoint can undo.
        self.lock_count = 0
        #: They free the helper's turns.
        self.releases: list[Callable[[Helper], None]] = []
        scope.flow = scope.flow or self.flow  # In a called service, the handler's block is the outermost one.
        scope.helpers.add(self)

    def enclose(self) -> None:
        """Lets the current code pass the helper's turns, and also the tasks that the code starts."""
        if self not in (enclosing := _enclosing.get()):
            _enclosing.set((*(helper for helper in enclosing if helper.scope), self))

    def end(self) -> None:
        """It may be repeated."""
        scope, self.scope = self.scope, None
        while self.releases:
            self.releases.pop()(self)
        if scope:
            scope.helpers.discard(self)


def list_enclosing(scope: Scope) -> list[Helper]:
    """Returns the open helpers of a transaction that the context shows around the current code."""
    return [helper for helper in _enclosing.get() if helper.scope is scope]


def set_borrower(branch: object, session: Helper | None) -> None:
    """Until a session ends, it is the sender of the calls that the current code makes on a driver's own connection."""
    latest = id(branch), session
    earlier = [user for user in _borrowers.get() if user != latest and (not user[1] or user[1].scope)]
    has_sessions = session or any(other for _, other in earlier)
    _borrowers.set((*earlier, latest) if has_sessions else ())


def get_borrower(branch: object) -> Helper | None:
    sessions = (session for key, session in reversed(_borrowers.get()) if key == id(branch))
    return next((session for session in sessions if not session or session.scope), None)
