"""Selects the adapter for an object that joins. It imports no library that the program has not imported."""

from __future__ import annotations

import sys
from typing import Any

from .._core.adapter import Adapter, DriverAdapter, SavepointAdapter
from .._legacy import Takeover
from .._postgres.driver import Status
from .._scope import OUTER_BLOCK, Scope
from .find_driver import MYSQL, find_driver, is_instance


def find_adapter(target: Any, scope: Scope, bind: object) -> Adapter:
    """Returns the adapter of an object that is to join. Raises TypeError, with advice, if there is none."""
    if is_instance(target, "sqlalchemy.orm", "Session", "scoped_session") or is_instance(
        target, "sqlalchemy.ext.asyncio", "AsyncSession", "async_scoped_session"
    ):
        from .sqlalchemy.adapters import session_adapter

        return session_adapter(target, scope)
    if bind is not None:
        raise TypeError("bind is for a session of SQLAlchemy")
    if isinstance(target, Adapter):
        return target
    if is_instance(target, "sqlalchemy.engine", "Connection") or is_instance(
        target, "sqlalchemy.ext.asyncio", "AsyncConnection"
    ):
        from .sqlalchemy.adapters import ConnectionAdapter

        return ConnectionAdapter(target, scope)
    if is_instance(target, "django.db.backends.base.base", "BaseDatabaseWrapper") or is_instance(
        target, "django.utils.connection", "ConnectionProxy"
    ):
        if scope.is_registered:
            from .django import enter_database

            return enter_database(target, scope)
        if target.vendor == "mysql":
            raise TypeError(MYSQL)
        if not target.in_atomic_block:
            raise TypeError(
                f'a connection of Django cannot join: write `with gavel.django.atomic("{target.alias}", …)`'
            )
        return _DjangoConnection(target)
    driver = find_driver(target)
    if scope.is_test_mode and driver.status() is Status.OPEN:
        return SavepointAdapter(driver)
    if driver.is_enclosed and not (scope.allows_takeover and driver.can_adopt_block):
        raise ValueError(OUTER_BLOCK)
    return DriverAdapter(driver)


class _DjangoConnection(DriverAdapter):
    """A connection of Django within its own atomic block."""

    def __init__(self, database: Any) -> None:
        super().__init__(find_driver(database.connection))
        self._driver.is_enclosed = True
        self._driver.is_in_savepoint = any(database.savepoint_ids)
        # django.db.connection is a proxy, whose methods are bound to the real connection.
        self._database = database.get_autocommit.__self__

    def _watch_outer_block(self, scope: Scope, resource: str) -> None:
        takeover = Takeover(self._database, scope, resource)
        takeover.call_after(self._database, "rollback", lambda: takeover.report_rollback(sys.exc_info()[1]))
        for name in "commit", "close":
            takeover.call_after(self._database, name, takeover.end)

    async def before_prepare(self) -> None:
        if self._database.needs_rollback:
            raise self._branch.scope.fail("Django has marked the block for rollback", resource=self._branch.resource)
