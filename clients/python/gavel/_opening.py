"""The first statements of a branch, up to the one that would take its snapshot.

`join` has taken the snapshot already. SET TRANSACTION and LOCK TABLE must come before it, so for them the branch
begins again, with the statements so far.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import takewhile
from typing import NamedTuple

_LOCK = "LOCK TABLE"
_SAVEPOINTS = frozenset({"SAVEPOINT", "RELEASE", "ROLLBACK"})
_WITHOUT_SNAPSHOT = frozenset({"SET", "RESET", "SHOW", "SET CONSTRAINTS", _LOCK, *_SAVEPOINTS})

LATE_LOCK = (
    "above READ COMMITTED, LOCK TABLE must come before the snapshot that `join` takes: join before the connection's "
    "first statement, and send LOCK TABLE alone and outside of savepoints; or send it before `join`"
)


class Completed(NamedTuple):
    """A text that the server has run, with the command tags that the library shows."""

    #: None if the library does not keep it.
    text: str | None
    tags: Sequence[str]


class Opening:
    def __init__(self, *, can_restart: bool) -> None:
        self.statements: list[str] = []
        #: The statements are all that the transaction has done.
        self.can_restart = can_restart
        self.is_over = False

    def add(self, completed: Completed) -> bool:
        """Records a text, and reports whether it has locked a table before its first read."""
        leading = list(takewhile(_WITHOUT_SNAPSHOT.__contains__, completed.tags))
        self.is_over = len(leading) < len(completed.tags)
        # The guard must not be set within a savepoint.
        self.can_restart &= not self.is_over and completed.text is not None and _SAVEPOINTS.isdisjoint(leading)
        self.statements.append(f"{completed.text}\n")
        return _LOCK in leading
