"""Selects the kind of branch for a driver. The adapters create their branches only here."""

from __future__ import annotations

import contextlib
from typing import Any

from .._branch.branch import Branch, OrdinaryBranch, WriteDetector
from .._branch.driver import Driver
from .._branch.texts import Texts
from .._mysql import branch as mysql
from .._mysql import ordinary as mysql_ordinary
from .._mysql.driver import MysqlDriver
from .._postgres import writes
from .._postgres.branch import PostgresBranch
from .._postgres.driver import PostgresDriver
from .._postgres.effects import scan_mysql
from .._postgres.flagged import FlaggedBranch
from .._postgres.guard import is_stray_commit
from .._postgres.message import insert_message
from .._postgres.ordinary import UnguardedBranch
from .._postgres.settings import LocalSettings, Sender, track_fixture
from .._postgres.statements import Statements
from .._scope import Scope

__all__ = [
    "TEXTS", "LocalSettings", "Sender", "begin_test_block", "create_branch", "create_ordinary_branch",
    "create_write_detector", "find_settings", "track_settings",
]  # fmt: skip

TEXTS = Texts(Statements, insert_message, is_stray_commit)


def create_ordinary_branch(scope: Scope, resource: str, driver: Any, *more: Any) -> OrdinaryBranch:
    if driver.has_hidden_cursors:
        return FlaggedBranch(scope, resource, driver, *more)
    create = mysql_ordinary.UnguardedBranch if isinstance(driver, MysqlDriver) else UnguardedBranch
    return create(scope, resource, driver, *more)


def create_branch(scope: Scope, resource: str, driver: Driver) -> Branch:
    if isinstance(driver, MysqlDriver):
        branch = mysql.MysqlBranch(scope, resource, driver)
        branch.scan_code = scan_mysql
        return branch
    assert isinstance(driver, PostgresDriver)
    return PostgresBranch(scope, resource, driver)


def find_settings(branch: Branch | None) -> LocalSettings | None:
    """Returns the local settings of a branch that inner transactions will share. Only PostgreSQL has them."""
    return LocalSettings.find(branch) if isinstance(branch, PostgresBranch) else None


def begin_test_block(branch: Branch) -> None:
    """Makes local settings end with a branch that is only a savepoint of a test."""
    if settings := find_settings(branch):
        settings.begin_test_block()


def track_settings(driver: Driver) -> contextlib.AbstractContextManager[LocalSettings | None]:
    """Is `find_settings` for the connection of a rollback fixture."""
    return track_fixture(driver) if isinstance(driver, PostgresDriver) else contextlib.nullcontext()


def create_write_detector(branch: Branch) -> WriteDetector:
    if isinstance(branch, mysql.MysqlBranch):
        return mysql.WriteDetector(branch)
    assert isinstance(branch, PostgresBranch)
    return writes.WriteDetector(branch)
