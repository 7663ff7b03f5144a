"""The two kinds of transactions that a branch runs at the server."""

from __future__ import annotations

import re
import time
from collections.abc import Sequence
from typing import Any

from .._branch.enlistment import Enlistment
from .._scope import Scope
from . import branch_sql as sql
from .bulk import BulkInserts
from .driver import MysqlDriver, get_error_number
from .server import CheckError
from .text import fill_text


class BranchName:
    """The statements that make a session's transaction known under the name of its branch."""

    def __init__(self, driver: MysqlDriver, scope: Scope, name: str) -> None:
        if not re.fullmatch(r"[\w.-]+\.\w+", name, re.ASCII):
            raise ValueError("the coordinator has sent an invalid prepared name")
        self._driver, self._scope, self._name = driver, scope, f"'{name}'"
        # The session's wait_timeout before LOCK, for as long as the branch has the lock.
        self._wait_timeout = ""

    def lock(self) -> None:
        """Takes the user lock, and limits the time for which a paused process keeps its rows. It may be repeated."""
        if self._wait_timeout or self._try_lock():
            return
        self._driver.refresh_server()
        if not self._try_lock():
            raise CheckError("XAE08", f"another session runs the branch {self._name}")

    def unlock(self) -> None:
        if self._wait_timeout:
            self._driver.run(fill_text(sql.UNLOCK, self._name, self._driver.server.database, self._wait_timeout))
        self._wait_timeout = ""

    def insert_row(self, text: str = sql.INSERT_ROW, *, can_retry: bool = True) -> dict[str, Any]:
        """Writes the row that proves the branch's outcome, and returns the evidence."""
        driver = self._driver
        driver.server.check_can_prepare()
        try:
            with driver.explain_setup():
                return driver.server.build_evidence(*driver.run(self.fill_text(text)))
        except Exception as error:
            if not can_retry or get_error_number(error) not in sql.BAD_SETTINGS:
                raise
        driver.refresh_server()
        return self.insert_row(text, can_retry=False)

    def _try_lock(self) -> bool:
        """Reports False if the facts about the server are stale, or another session has the lock."""
        wait_timeout = self._driver.server.wait_timeout
        idle_limit = int(max(self._scope.deadline - time.monotonic(), 0)) + sql.IDLE_MARGIN_SECONDS
        if self._driver.try_run(self.fill_text(sql.LOCK, wait_timeout, idle_limit), sql.CHECK_FAILED):
            self._wait_timeout = wait_timeout
        return bool(self._wait_timeout)

    def fill_text(self, template: str, *more: object) -> str:
        return fill_text(template, self._name, self._driver.server.fingerprint, *more)


class XaTransaction(BranchName):
    """The server rejects COMMIT, ROLLBACK and implicit commits within an XA branch.

        alone     XA START, work, XA END, XA COMMIT ONE PHASE
        MariaDB   LOCK, XA START, work, INSERT_ROW, XA END, XA PREPARE, XA COMMIT, UNLOCK
        MySQL     LOCK, XA START, work, INSERT_ROW, XA END, XA PREPARE, UNLOCK

    A branch that began alone sends LOCK when a second resource joins. LOCK always precedes the row and XA PREPARE, so
    a free user lock proves that a prepared branch is not attached.
    """

    def __init__(self, driver: MysqlDriver, scope: Scope, enlistment: Enlistment, name: str) -> None:
        super().__init__(driver, scope, name)
        self._writer = enlistment if enlistment.number and not enlistment.read_only else None
        transaction, _, branch = name.rpartition(".")
        self._xid = f"'{transaction}','{branch}',{sql.XID_FORMAT}"
        self._has_ended = False

    def check_server(self) -> None:
        driver, is_global = self._driver, bool(self._scope.id)
        if not driver.is_identified(self._writer) or (is_global and not self._try_lock()):
            driver.identify(self._writer)
        if is_global:
            self.lock()
        if is_global and self._writer:
            driver.server.check_can_prepare()

    def start(self, modes: Sequence[str], bulk: BulkInserts) -> None:
        self._driver.set_modes(modes)
        bulk.begin(f"XA START {self._xid}")

    def end(self) -> None:
        """Ends the work. Raises unless the open transaction is the whole branch."""
        self.run("END")
        self._has_ended = True

    def commit(self) -> None:
        self._driver.run(f"XA COMMIT {self._xid} ONE PHASE")

    def send_commit(self) -> None:
        """Starts the second phase. The caller receives the reply."""
        self._driver.send(f"XA COMMIT {self._xid}")

    def roll_back(self) -> bool:
        """Reports whether the branch still existed."""
        gone = sql.WRONG_XA_STATE, sql.UNKNOWN_XID
        if not self._has_ended:  # XA END also fails after a deadlock. XA ROLLBACK then succeeds.
            self._driver.try_run(f"XA END {self._xid}", *gone, *sql.FATAL)
        return self._driver.try_run(f"XA ROLLBACK {self._xid}", *gone, sql.OUTSIDE_XA)

    def run(self, verb: str) -> None:
        self._driver.run(f"XA {verb} {self._xid}")


class UnnamedTransaction:
    """The ordinary transaction of a lone branch that got no name from the coordinator. With an invented name, no
    coordinator would finish a branch that a crash during its commit has left prepared.

    Outside XA, the server allows implicit commits. So the branch refuses statements that might commit, and a savepoint
    proves at the end that the transaction is still the same.
    """

    def __init__(self, driver: MysqlDriver) -> None:
        self._driver = driver
        #: CHECK_GUARD has succeeded.
        self.has_ended = False

    def check_server(self) -> None:
        self._driver.identify(None)  # START TRANSACTION would commit an open transaction.

    def start(self, modes: Sequence[str], bulk: BulkInserts) -> None:
        self._driver.set_modes(modes)
        self._driver.run("START TRANSACTION")
        bulk.begin(sql.SET_GUARD)

    def end(self) -> None:
        self._driver.run(sql.CHECK_GUARD)
        self.has_ended = True

    def try_end(self) -> bool:
        """Reports whether the open transaction is still the one that has started."""
        self.has_ended = self.has_ended or self._driver.try_run(sql.CHECK_GUARD, sql.UNKNOWN_SAVEPOINT)
        return self.has_ended

    def commit(self) -> None:
        self._driver.run_command(sql.COMMIT)

    def roll_back(self) -> bool:
        is_same = self.try_end()
        self._driver.run(sql.ROLLBACK)
        return is_same
