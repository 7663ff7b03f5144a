"""Joins within a transaction() block of psycopg 3, and within an atomic block of Django."""

from __future__ import annotations

import sys
from collections.abc import Awaitable
from functools import partial
from typing import Any

from .._libraries.driver_adapter import DriverAdapter
from .._libraries.find_driver import find_driver
from .takeover import Takeover


class PsycopgAdapter(DriverAdapter):
    async def after_commit(self) -> None:
        if self._branch.has_outer_work:
            connection: Any = self._driver.key
            takeover = Takeover(connection, self._branch.scope, self._branch.resource)
            connection.wait.on_block_exit = partial(_exit_outer_block, takeover)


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
