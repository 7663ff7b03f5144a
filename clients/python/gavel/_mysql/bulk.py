"""Keeps MariaDB from inserting in bulk, where an error undoes earlier work. The Go package branchsql has the steps."""

from __future__ import annotations

from collections.abc import Sequence

from .._errors import log
from . import branch_sql as sql
from .driver import MysqlDriver, get_error_number
from .text import compile_pattern

_SETS_CHECKS, _SETS_FOR_STATEMENT, _MAY_WRITE, _READS_ROW_COUNT = map(
    compile_pattern, (sql.SETS_CHECKS, sql.SETS_FOR_STATEMENT, sql.MAY_WRITE, sql.READS_ROW_COUNT)
)


class BulkInserts:
    def __init__(self, driver: MysqlDriver) -> None:
        self._driver = driver
        #: The error that has undone earlier statements.
        self.cause: BaseException | None = None
        #: A text may have turned unique_checks off.
        self.needs_override = False
        self.is_overridden = False
        # The statement that judges an error of the last text, if that text sets unique_checks.
        self._check: str | None = None

    def begin(self, statement: str) -> None:
        """Runs a statement that begins the branch, and leaves unique_checks on."""
        try:
            self._driver.run_command(sql.REQUIRE_CHECKS + statement)
        except Exception as error:
            if get_error_number(error) != sql.CHECK_FAILED:
                raise
            self.override(())
            self._driver.run_command(statement)

    def override(self, statements: Sequence[str]) -> None:
        """Turns unique_checks on before the statements."""
        if not any(map(_READS_ROW_COUNT.match, statements[:1])):
            self._driver.run(sql.OVERRIDE_CHECKS)
            self.needs_override, self.is_overridden = False, True

    def record(self, statements: Sequence[str]) -> bool:
        """Must precede each text of the program. Reports whether `guard` must follow."""
        self._check = None
        return any(map(_SETS_CHECKS.match, statements)) and bool(self._driver.is_mariadb())

    def guard(self, statements: Sequence[str], effect: int) -> None:
        """Prepares for a text that sets unique_checks."""
        is_lone = len(statements) == 1 and effect < sql.HIDES and _SETS_FOR_STATEMENT.match(statements[0])
        self.needs_override |= not is_lone
        if any(map(_READS_ROW_COUNT.match, statements[:1])):
            return
        if not is_lone:
            self.restore()
        writes = len(list(filter(_MAY_WRITE.match, statements)))
        has_guard = writes > 0 and self._driver.try_run(sql.SET_BULK_GUARD, sql.NO_SAVEPOINTS)
        if has_guard and effect < sql.HIDES and writes == 1:
            self._check = sql.CHECK_BULK_GUARD
        elif writes:
            self._driver.run(sql.COUNT_BULKS)
            self._check = sql.CHECK_BULKS

    def restore(self) -> None:
        """Gives the session the program's setting again."""
        if self.is_overridden:
            self._driver.run(sql.RESTORE_CHECKS)
            self.is_overridden = False

    def check(self, error: BaseException, has_called: bool) -> None:
        """Sets `cause` if the server's error has undone earlier work. `has_called` is true after any procedure."""
        check = self._check or (has_called and self._driver.is_mariadb() and sql.CHECK_CALL_BULKS)
        if self.cause or not check or get_error_number(error) not in sql.BULK_ERRORS:
            return
        self.cause, self._check = error, None
        try:
            self._driver.run(check)
            self.cause = None
        except BaseException as failure:
            if not get_error_number(failure):
                self._driver.close()
            if not isinstance(failure, Exception):
                raise
            log.debug("the check for a bulk insert has failed: %r", failure)
