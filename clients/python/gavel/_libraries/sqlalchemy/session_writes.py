"""Finds out whether a session's statement has written. The database is asked only if the statement does not tell."""

from __future__ import annotations

import re
from typing import Any

from sqlalchemy.engine import Connection
from sqlalchemy.sql import functions, visitors
from sqlalchemy.sql.expression import TextClause

from ..._postgres.writes import WriteDetector
from ..._scope import Scope
from .adapters import find_branch
from .pools import run_from_library

_QUERY = re.compile(r"(?:[\s(]|--.*\n|/\*[^*]*\*/)*(?:SELECT|WITH|SHOW|SET)\b[^;]*(?:;\s*)?", re.I)


class StatementWatch:
    """Encloses one statement, because other code may write on the same connections before and after it."""

    def __init__(self, statement: Any) -> None:
        while getattr(statement, "element", None) is not None:  # from_statement() and columns() wrap a statement.
            statement = statement.element
        elements = list(visitors.iterate(statement)) if _is_query(statement) else []
        calls = " ".join(map(_get_unknown_sql, elements)).lower()
        # A notification changes no row.
        self.has_written = not elements or "pg_notify" in calls or any(getattr(e, "is_dml", False) for e in elements)
        self._needs_poll = not self.has_written and ("(" in calls or "into" in calls)
        self._detectors: dict[Connection, tuple[WriteDetector, bool]] = {}

    def add_connection(self, connection: Connection, scope: Scope) -> None:
        """Must come before the statement uses the connection."""
        if self._needs_poll and connection not in self._detectors and (branch := find_branch(connection)):
            detector = WriteDetector(branch)
            self._detectors[connection] = detector, scope.asynchronous
            run_from_library(detector.poll(), scope.asynchronous)

    def poll(self) -> None:
        """Updates `has_written` after the statement has run."""
        for detector, asynchronous in self._detectors.values():
            self.has_written |= run_from_library(detector.poll(), asynchronous)


def _is_query(statement: Any) -> bool:
    if isinstance(statement, TextClause):
        return _QUERY.fullmatch(statement.text) is not None
    return bool(getattr(statement, "is_select", False)) or isinstance(statement, functions.Function)


def _get_unknown_sql(element: Any) -> str:
    """Returns literal SQL, or the start of a call. The library's own functions, such as count, only read."""
    if isinstance(element, functions.FunctionElement):
        is_known = isinstance(element, functions.GenericFunction) and type(element).__module__ == functions.__name__
        return "" if is_known else f"{getattr(element, 'name', '')}("
    if isinstance(element, TextClause):
        return element.text
    return str(element.name) if getattr(element, "is_literal", False) else ""
