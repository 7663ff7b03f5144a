"""Finds out whether an error has made MariaDB undo earlier statements. The Go package branchsql explains the check."""

from __future__ import annotations

from collections.abc import Sequence

from .._errors import log
from . import branch_sql as sql
from .driver import MysqlDriver, get_error_number
from .text import ROLLBACK_TO, compile_pattern, fill_text, trim_prefix

_TARGET, _WRITES_NOTHING, _OVERRIDES_CHECKS = map(
    compile_pattern, (sql.BULK_TARGET, sql.WRITES_NOTHING, sql.OVERRIDES_CHECKS)
)


def find_target(statement: str) -> str:
    """Returns "" for a statement that is no INSERT or LOAD."""
    match = _TARGET.match(trim_prefix(statement))
    return (match[1] or sql.UNKNOWN_TARGET) if match else ""


class BulkInserts:
    def __init__(self) -> None:
        #: The error that may have undone earlier statements.
        self.cause: BaseException | None = None
        # The targets of earlier statements, and whether they have passed the check.
        self._is_filled: dict[str, bool] = {}
        # The target of the last statement.
        self._last = ""
        # Work precedes the last statement. `_has_work` includes that statement.
        self._had_work = self._has_work = False
        self._overrides_checks = False

    def record(self, statements: Sequence[str], effect: int) -> None:
        """Must precede each text of the program."""
        self._overrides_checks = any(map(_OVERRIDES_CHECKS.match, statements))
        for statement in statements:
            self._keep_last()
            self._last = find_target(statement)
            self._has_work = self._has_work or not _WRITES_NOTHING.match(trim_prefix(statement))
        if effect >= sql.HIDES:
            self._keep_last()
            self._is_filled.setdefault(sql.UNKNOWN_TARGET, False)
        elif len(statements) == 1 and ROLLBACK_TO.match(statements[0]):
            self._is_filled.clear()

    def check(self, driver: MysqlDriver, error: BaseException) -> None:
        """Sets `cause` unless the server's error has undone only its own statement."""
        suspects = [target for target, is_filled in self._is_filled.items() if not is_filled]
        last, self._last = self._last, ""
        if last and last not in self._is_filled and get_error_number(error) not in sql.BAD_ROWS:
            suspects.append(last)
        if get_error_number(error) in sql.BULK_ERRORS:
            suspects.append(sql.UNKNOWN_TARGET)
        if self.cause or not (self._had_work and suspects and driver.is_mariadb()):
            return
        self.cause = error
        try:
            if self._overrides_checks or not driver.try_run(sql.CHECK_NO_BULK, sql.CHECK_FAILED):
                for target in suspects:
                    driver.run(fill_text(sql.CHECK_FILLED, target, 0))
                    self._is_filled[target] = True
            self.cause = None
        except BaseException as failure:
            if not get_error_number(failure):
                driver.close()
            if not isinstance(failure, Exception):
                raise
            log.debug("the check for a bulk insert has failed: %r", failure)

    def _keep_last(self) -> None:
        """Counts the last statement as earlier work."""
        if self._last:
            self._is_filled.setdefault(self._last, False)
        self._last, self._had_work = "", self._has_work
