"""Enters gavel's prepared statements in psycopg's own cache.

The library sends DEALLOCATE ALL after a rollback, and then also removes their entries.
"""

from __future__ import annotations

import functools
from typing import Any

from ..._postgres.plans import PlanCache
from ..compatibility import PrivateNames

# Without these names, as before psycopg 3.2, no plans are cached.
_CACHE = PrivateNames("psycopg", optional=["_prepared", "_names", "_to_flush"])


@functools.cache
def _build_key(template: str) -> tuple[bytes, tuple[()]]:
    return template.encode(), ()


class PsycopgPlans(PlanCache):
    def __init__(self, connection: Any) -> None:
        super().__init__()
        self._cache: Any = getattr(connection, "_prepared", None)
        self.is_enabled = hasattr(self._cache, "_names") and hasattr(self._cache, "_to_flush")

    def disable(self) -> None:
        super().disable()
        for template in self._templates:
            self._cache._names.pop(_build_key(template), None)

    def _is_known_intact(self) -> bool:
        """The library notices a DEALLOCATE ALL within the branch, and the opening notices an earlier loss."""
        return self.was_used

    def _find_name(self, template: str) -> str | None:
        return super()._find_name(template) if _build_key(template) in self._cache._names else None

    def _store_name(self, template: str, name: str) -> None:
        super()._store_name(template, name)
        self._cache._names[_build_key(template)] = name.encode()

    def _is_due(self, uses: int) -> bool:
        threshold = self._cache.prepare_threshold
        # A pending DEALLOCATE ALL would remove the statements and keep their entries.
        return super()._is_due(uses) and threshold is not None and uses >= threshold and not self._cache._to_flush
