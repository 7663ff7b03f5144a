"""Finds out whether a session's statement has written. Any query may call a function, so the database is asked."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator
from typing import Any

from sqlalchemy.engine import Connection, Result
from sqlalchemy.exc import DBAPIError
from sqlalchemy.sql import functions, visitors
from sqlalchemy.sql.expression import TextClause

from ..._branch.branch import WriteDetector
from ..._errors import sqlstate
from ..branches import create_write_detector
from .adapters import find_branch
from .pools import run_from_library
from .session_block import BlockSession
from .views import is_stream, wrap_fetches

# The matcher needs memory for each comment. After too many comments, a text counts as a write.
_QUERY = re.compile(
    r"[\s(]*(?:(?:--.*\n|/\*[^*]*\*/)[\s(]*){0,10000}(?:SELECT|WITH|(?P<setting>SHOW|SET))\b[^;]*(?:;\s*)?", re.I
)
_STATEMENT = re.compile(r"\s+STATEMENT\b", re.I)
_NOTIFY = re.compile("pg_notify", re.I)


class StatementWatch:
    """Encloses one statement, because other code may write on the same connections before and after it."""

    def __init__(self, statement: Any) -> None:
        while getattr(statement, "element", None) is not None:  # from_statement() and columns() wrap a statement.
            statement = statement.element
        text = _QUERY.fullmatch(statement.text) if isinstance(statement, TextClause) else None
        is_query = text or getattr(statement, "is_select", False) or isinstance(statement, functions.Function)
        self._is_write = not is_query or any(map(_is_known_write, visitors.iterate(statement)))
        # A check would take the snapshot before SET TRANSACTION.
        self._is_setting = bool(text and text["setting"])
        # MariaDB's SET STATEMENT may have several results, so a postponed check could not follow it.
        self._ends_checks = bool(text and text["setting"] and _STATEMENT.match(text.string, text.end("setting")))
        self._blocks: dict[Connection, BlockSession] = {}
        self._detectors: dict[Connection, WriteDetector] = {}

    def add_connection(self, connection: Connection, block: BlockSession) -> None:
        """Must come before the statement uses the connection."""
        self._blocks[connection] = block
        if self._ends_checks:
            block.finish_checks()
        is_covered = connection in self._detectors or connection in block.open_checks
        if self._is_write:
            block.record_write()
        elif self._is_setting or is_covered or not block.needs_write_check():
            return
        elif (branch := find_branch(connection)) and block.scope.database_errors.is_unrecovered(branch.resource):
            block.record_write()  # The check would fail, and a rollback to a savepoint resets this record.
        elif branch:
            self._detectors[connection] = create_write_detector(branch)
            run_from_library(self._detectors[connection].poll(), block.scope.asynchronous)

    @contextlib.contextmanager
    def enclose(self) -> Iterator[None]:
        """Records the writes of the statement, or of one fetch from its stream."""
        for connection, block in self._blocks.items():
            self.add_connection(connection, block)
        try:
            yield
        except Exception as error:
            if not (isinstance(error, DBAPIError) or sqlstate(error)):  # The server undoes a failed statement.
                self._record_writes()
            raise
        self._record_writes()

    def follow_stream(self, result: object) -> None:
        if isinstance(result, Result) and is_stream(raw := getattr(result, "raw", result)):
            wrap_fetches(raw, self.enclose())

    def _record_writes(self) -> None:
        while self._detectors:
            connection, detector = self._detectors.popitem()
            self._blocks[connection].check_writes(connection, detector)


def _is_known_write(element: Any) -> bool:
    """A notification changes no row, so the database cannot report it."""
    if isinstance(element, TextClause):
        return _NOTIFY.search(element.text) is not None
    if isinstance(element, functions.Function) or getattr(element, "is_literal", False):
        return _NOTIFY.search(str(element.name)) is not None
    return bool(getattr(element, "is_dml", False))
