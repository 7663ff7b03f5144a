"""Cached plans for the queries of a branch on psycopg.

A message of several statements cannot have parameters, but it can have EXECUTE. The prepared statements are entered in
psycopg's own cache, so the library's DEALLOCATE ALL after a rollback also removes their entries. Poolers do not track
SQL-level PREPARE, so only a direct connection uses it.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterable
from typing import Any

from ..._postgres.branch_sql import CHECK, OPEN, OPEN_UNTAGGED, POSITION
from ..._postgres.quoting import Filled, fill, literal
from ..compatibility import PrivateNames

# Without these names, as before psycopg 3.2, no plans are cached.
_CACHE = PrivateNames("psycopg", optional=["_prepared", "_names", "_to_flush"])

_KEYS = {template: (template.encode(), ()) for template in (OPEN, OPEN_UNTAGGED, CHECK, POSITION)}
# A connection that lives for only a few transactions would not gain from preparing.
_MIN_USES = 5

_numbers = itertools.count(1)


class PlanCache:
    """The prepared statements of one connection."""

    def __init__(self, connection: Any) -> None:
        self._cache: Any = getattr(connection, "_prepared", None)
        self.is_enabled = hasattr(self._cache, "_names") and hasattr(self._cache, "_to_flush")
        self._uses = dict.fromkeys(_KEYS, 0)
        #: The registered identity that CHECK has last accepted on the direct connection.
        self.verified_identity = ""

    def fill(self, template: str, *values: str) -> str:
        """Returns an EXECUTE if the template is prepared, or else the full statement."""
        return self._build_execute(template, map(literal, values)) or fill(template, *values)

    def rewrite(self, statement: str) -> str:
        """Returns an equivalent EXECUTE if the statement is prepared, or else the statement."""
        if not (isinstance(statement, Filled) and statement.template in _KEYS):
            return statement
        return self._build_execute(statement.template, statement.literals) or statement

    def _build_execute(self, template: str, literals: Iterable[str]) -> str | None:
        if name := self._cache._names.get(_KEYS[template]):
            arguments = ", ".join(literals)
            return f"EXECUTE {name.decode()}({arguments})" if arguments else f"EXECUTE {name.decode()}"
        self._uses[template] += 1
        return None

    def find_due(self) -> dict[str, str]:
        """Returns the templates to prepare now, by their new names."""
        # A pending DEALLOCATE ALL would remove the statements and keep their entries.
        if not self.is_enabled or self._cache.prepare_threshold is None or self._cache._to_flush:
            return {}
        threshold = max(self._cache.prepare_threshold, _MIN_USES)
        return {f"gavel_{next(_numbers)}": template for template, uses in self._uses.items() if uses >= threshold}

    def add(self, prepared: dict[str, str]) -> None:
        for name, template in prepared.items():
            self._cache._names[_KEYS[template]], self._uses[template] = name.encode(), 0

    def disable(self) -> None:
        self.is_enabled = False
        for key in _KEYS.values():
            self._cache._names.pop(key, None)
