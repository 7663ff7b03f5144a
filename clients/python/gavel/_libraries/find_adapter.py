"""Selects the adapter for an object that joins. It imports no library that the program has not imported."""

from __future__ import annotations

from typing import Any

from .._branch.driver import Status
from .._core.adapter import Adapter
from .._scope import OUTER_BLOCK, Scope
from .driver_adapter import DriverAdapter, SavepointAdapter
from .find_driver import find_driver, is_django, is_sqlalchemy


def find_adapter(target: Any, scope: Scope, bind: object) -> Adapter:
    """Returns the adapter of an object that is to join. Raises TypeError, with advice, if there is none."""
    if is_sqlalchemy(target, "Session", "scoped_session", "AsyncSession", "async_scoped_session"):
        from .sqlalchemy.adapters import SessionAdapter

        return SessionAdapter.find(target, scope)
    if bind is not None:
        raise TypeError("bind is for a session of SQLAlchemy")
    if is_sqlalchemy(target, "Connection", "AsyncConnection"):
        from .sqlalchemy.adapters import ConnectionAdapter

        return ConnectionAdapter(target, scope)
    if is_django(target):
        from .django import enter_database

        return enter_database(target, scope)
    driver = find_driver(target)
    if scope.is_test_mode and driver.status() is Status.OPEN:
        return SavepointAdapter(driver)
    if driver.is_enclosed:
        raise ValueError(OUTER_BLOCK)
    return DriverAdapter(driver)
