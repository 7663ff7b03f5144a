"""What a transaction needs of the library above a driver."""

from __future__ import annotations

import abc

from .._branch.branch import Branch
from .._errors import Aborted
from .._scope import Scope


class Adapter(abc.ABC):
    """An object that has joined. The transaction calls the methods in this order, each for all adapters in turn."""

    def claim(self, scope: Scope, resource: str) -> None:
        """Protects the object at the call of `join`, so a forgotten `await` cannot let work escape."""

    @abc.abstractmethod
    async def attach(self, scope: Scope, resource: str, bind: object) -> Branch:
        """Returns a branch, not yet begun, on the connection that the object uses for the resource."""

    async def after_begin(self) -> None:
        """Runs the library's listeners for the begin of a transaction."""

    async def before_submit(self, branch: Branch) -> None:
        """Runs before a write that bypasses the library, so the library's savepoints can cover that write."""

    async def before_commit(self) -> None:
        """Runs the hooks that may still change objects."""

    async def flush(self) -> bool:
        """Sends pending changes, and reports whether there were any."""
        return False

    async def before_prepare(self) -> None:
        """Raises unless all work of the object is in its branches."""

    async def release(self, committed: bool) -> None:
        """Gives the object back to the program. Its branches have ended."""

    async def after_commit(self) -> None:
        """Runs the hooks of a committed transaction."""

    def defer_close(self) -> None:
        """In a called service: postpones the program's close() of the object until `release`."""

    def has_late_changes(self) -> bool:
        """Reports whether the program has changed objects since `defer_close`, and has not sent the changes."""
        return False

    def has_outcome_hooks(self) -> bool:
        """Reports whether a called service must wait for the outcome, and call `after_remote_outcome`."""
        return False

    async def after_remote_outcome(self, committed: bool) -> None:
        """Replaces `after_commit` in a called service. It runs in the background, after the response."""

    def native_error(self, aborted: Aborted) -> Exception | None:
        """Returns the error that the library's own transaction would raise for the same cause."""
        return None
