"""The options of one transaction."""

from __future__ import annotations

from typing import Literal, NamedTuple, get_args

from .._branch.enlistment import Isolation
from .._errors import warn_once
from .source import Registry

#: The isolation of a transaction over all of its databases.
GlobalIsolation = Literal["none", "read committed", "repeatable read", "strict", "serializable"]
#: The levels that start on the coordinator's snapshots.
SNAPSHOT_LEVELS = ("repeatable read", "strict", "serializable")


def validate_level(level: GlobalIsolation) -> GlobalIsolation:
    if level not in get_args(GlobalIsolation):
        raise ValueError(f"global_isolation must be one of {', '.join(get_args(GlobalIsolation))} (got {level!r})")
    return level


class Options(NamedTuple):
    isolation: Isolation | None
    global_isolation: GlobalIsolation
    plain_commit: bool
    registry: Registry
    separate: bool = False
    read_only: bool = False

    @property
    def has_snapshots(self) -> bool:
        return self.global_isolation in SNAPSHOT_LEVELS

    def validate(self) -> Options:
        """Returns the options that global isolation implies. Raises ValueError if they are invalid."""
        isolation, level = self.isolation, self.global_isolation
        if isolation is not None and isolation not in get_args(Isolation):
            raise ValueError(f"isolation must be one of {', '.join(get_args(Isolation))} (got {isolation!r})")
        if level == "none":
            return self
        implied: Isolation = "repeatable read" if level == "strict" else level
        if isolation not in (None, implied):
            raise ValueError(
                f"global_isolation runs each branch at {implied.upper()}, and isolation is {isolation!r}: remove that, "
                'or pass global_isolation="none"'
            )
        return self._replace(isolation=implied, plain_commit=self.plain_commit and not self.has_snapshots)

    def check_inner(self, level: GlobalIsolation, read_only: bool) -> None:
        """Raises unless the transaction has the guarantees that an inner block asks for."""
        # Snapshot isolation does not include read committed, because a lock does not renew the snapshots.
        own = self.global_isolation
        is_included = own == "serializable" or (own, level) == ("strict", "repeatable read")
        if validate_level(level) not in ("none", own) and not is_included:
            raise ValueError("the enclosing block lacks global_isolation: give the option to the outermost block")
        if read_only and not self.read_only:
            raise ValueError("the enclosing block lacks read_only: give the option to the outermost block")

    def note_branches(self, count: int) -> None:
        if count > 1 and self.isolation == "serializable" and not self.has_snapshots:
            warn_once(
                'isolation="serializable" applies to each database alone, so a rule that spans databases can be '
                'violated: pass global_isolation="serializable"'
            )
