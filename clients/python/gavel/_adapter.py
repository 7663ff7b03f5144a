"""What a transaction needs of the library above a driver."""

from __future__ import annotations

import abc

from ._branch import Branch
from ._driver import Driver
from ._scope import Scope


class Adapter(abc.ABC):
    """An object that has joined. The transaction calls the methods in this order, each for all adapters in turn."""

    def claim(self, scope: Scope, resource: str) -> None:
        """Protects the object at the call of `join`, so a forgotten `await` cannot let work escape."""

    @abc.abstractmethod
    async def attach(self, scope: Scope, resource: str, bind: object) -> Branch:
        """Returns a branch, not yet begun, on the connection that the object uses for the resource."""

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


class DriverAdapter(Adapter):
    """A bare connection."""

    def __init__(self, driver: Driver) -> None:
        self._driver = driver

    def claim(self, scope: Scope, resource: str) -> None:
        self._branch = Branch(scope, resource, self._driver)

    async def attach(self, scope: Scope, resource: str, bind: object) -> Branch:
        return self._branch
