"""What a transaction knows of a branch before it has a connection."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Literal

#: An isolation level of one database.
Isolation = Literal["read committed", "repeatable read", "serializable"]


class Enlistment:
    """`description` is the coordinator's, or empty while the transaction has no id."""

    def __init__(self, description: Mapping[str, Any], isolation: Isolation | None) -> None:
        self.isolation = isolation
        #: The coordinator validates the branch, so the vote needs a mark.
        self.needs_mark = False
        self.assign(description)

    def assign(self, description: Mapping[str, Any]) -> None:
        self.description = description
        self.number: int = description.get("branch", 0)
        self.name: str = description.get("preparedName", "")
        self.read_only = bool(description.get("readOnly"))
        #: The coordinator can grant the branch the commit.
        self.may_delegate = bool(description.get("mayDelegate")) and not self.read_only
        #: The operator has chosen the resource as the delegate, and its server may be unable to prepare.
        self.should_delegate = bool(description.get("shouldDelegate"))

    def restrict_to_reads(self) -> None:
        """Makes the branch a reader of an imported snapshot. It takes no predicate lock, and always rolls back."""
        self.read_only, self.isolation = True, "repeatable read"
