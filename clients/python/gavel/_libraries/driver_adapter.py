"""Connections that join without a library above their driver."""

from __future__ import annotations

from .._branch.branch import Branch
from .._branch.driver import Driver
from .._core.adapter import Adapter
from .._errors import Aborted
from .._scope import Scope
from .branches import begin_test_block, create_branch


class DriverAdapter(Adapter):
    """A bare connection."""

    def __init__(self, driver: Driver) -> None:
        self._driver = driver

    def claim(self, scope: Scope, resource: str) -> None:
        self._branch = create_branch(scope, resource, self._driver)

    async def attach(self, scope: Scope, resource: str, bind: object) -> Branch:
        return self._branch

    def native_error(self, aborted: Aborted) -> Exception | None:
        return self._driver.native_error(aborted)


class SavepointAdapter(DriverAdapter):
    """A bare connection within the transaction of a test."""

    _has_savepoint = False

    def claim(self, scope: Scope, resource: str) -> None:
        super().claim(scope, resource)
        self._branch.is_enclosed = True
        begin_test_block(self._branch)

    async def after_begin(self) -> None:
        await self._branch.execute("SAVEPOINT gavel_test")
        self._has_savepoint = True

    async def release(self, committed: bool) -> None:
        if self._has_savepoint:
            if not committed:
                await self._driver.submit("ROLLBACK TO gavel_test")
            await self._driver.submit("RELEASE SAVEPOINT gavel_test")
