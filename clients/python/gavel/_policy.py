"""The decisions in which the older behaviour in `_compat` differs."""

from __future__ import annotations

from typing import Any


class Policy:
    """Applies after `connect` or `register`, and in a called service. A transaction keeps the policy of its begin."""

    #: All code within a block belongs to its transaction: inner blocks join, and work that would escape is refused.
    is_ambient = True
    #: Errors also have the class that the library would raise.
    adds_native_classes = True
    #: Django's databases are watched: they join at their first statement, and set_rollback raises no error.
    manages_django = True

    def note_nesting(self) -> None:
        """Runs when a block begins within another block, and does not join it."""

    def note_takeover(self) -> None:
        """Runs when a join takes over a library's open transaction."""

    def find_adapter(self, target: Any, scope: Any, bind: object) -> Any:
        """Returns an Adapter that replaces the usual adapter of a join, or None."""
