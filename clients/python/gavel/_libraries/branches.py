"""Selects the kind of branch for a driver. The adapters create their branches only here."""

from __future__ import annotations

from collections.abc import Callable

from .._branch.branch import Branch, OrdinaryBranch, WriteDetector
from .._branch.driver import Driver
from .._postgres import writes
from .._postgres.branch import PostgresBranch
from .._postgres.driver import PostgresDriver
from .._postgres.ordinary import UnguardedBranch
from .._scope import Scope

#: Only PostgreSQL can prepare a transaction that has begun as an ordinary one.
create_ordinary_branch: Callable[..., OrdinaryBranch] = UnguardedBranch


def create_branch(scope: Scope, resource: str, driver: Driver) -> Branch:
    assert isinstance(driver, PostgresDriver)
    return PostgresBranch(scope, resource, driver)


def create_write_detector(branch: Branch) -> WriteDetector:
    assert isinstance(branch, PostgresBranch)
    return writes.WriteDetector(branch)
