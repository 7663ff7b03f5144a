"""The options of one transaction."""

from __future__ import annotations

from typing import NamedTuple, get_args

from .._postgres.statements import Isolation
from .source import Registry


class Options(NamedTuple):
    isolation: Isolation | None
    #: The transaction is read committed across databases.
    is_isolated: bool
    plain_commit: bool
    registry: Registry
    separate: bool = False

    def validate(self) -> Options:
        """Returns the options with the level that global isolation implies. Raises ValueError if they are invalid."""
        isolation, is_isolated = self.isolation, self.is_isolated
        if isolation is not None and isolation not in get_args(Isolation):
            raise ValueError(f"isolation must be one of {', '.join(get_args(Isolation))} (got {isolation!r})")
        if is_isolated and isolation not in (None, "read committed"):
            raise ValueError(
                f"global_isolation runs each branch at READ COMMITTED, and isolation is {isolation!r}: remove that, or "
                'pass global_isolation="none"'
            )
        return self._replace(isolation="read committed") if is_isolated else self
