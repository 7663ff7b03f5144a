"""Selects the kind of branch for a driver. The adapters create their branches only here."""

from __future__ import annotations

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
from .._postgres.guard import is_stray_commit
from .._postgres.message import insert_message
from .._postgres.ordinary import UnguardedBranch
from .._postgres.statements import Statements
from .._scope import Scope

TEXTS = Texts(Statements, insert_message, is_stray_commit)


def create_ordinary_branch(scope: Scope, resource: str, driver: Any, *more: Any) -> OrdinaryBranch:
    create = mysql_ordinary.UnguardedBranch if isinstance(driver, MysqlDriver) else UnguardedBranch
    return create(scope, resource, driver, *more)


def create_branch(scope: Scope, resource: str, driver: Driver) -> Branch:
    if isinstance(driver, MysqlDriver):
        return mysql.MysqlBranch(scope, resource, driver)
    assert isinstance(driver, PostgresDriver)
    return PostgresBranch(scope, resource, driver)


def create_write_detector(branch: Branch) -> WriteDetector:
    if isinstance(branch, mysql.MysqlBranch):
        return mysql.WriteDetector(branch)
    assert isinstance(branch, PostgresBranch)
    return writes.WriteDetector(branch)
