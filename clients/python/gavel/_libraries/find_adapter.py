"""Selects the adapter for an object that joins. It imports no library that the program has not imported."""

from __future__ import annotations

from typing import Any

from .._branch.driver import Status
from .._core.adapter import Adapter
from .._scope import OUTER_BLOCK, Scope
from .driver_adapter import DriverAdapter, SavepointAdapter
from .find_driver import find_driver, is_instance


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
        from .django import find_database_adapter

        return find_database_adapter(target, scope)
    driver = find_driver(target)
    if scope.is_test_mode and driver.status() is Status.OPEN:
        return SavepointAdapter(driver)
    if driver.is_enclosed and not (scope.allows_takeover and driver.can_adopt_block):
        raise ValueError(OUTER_BLOCK)
    return DriverAdapter(driver)
