"""The decisions in which a client with registered pools differs from version 0.3.0."""

from __future__ import annotations

import inspect
from typing import Any


class Policy:
    """The behaviour after `Client.register`, and in a called service. A transaction keeps the policy of its begin."""

    #: All code within a block belongs to its transaction: inner blocks join, and work that would escape is refused.
    is_ambient = True
    #: A second join of the same object does nothing.
    allows_repeated_join = True
    #: An object may join while a library's own block is open on it.
    joins_within_outer_block = False
    #: Errors also have the class that the library would raise.
    adds_native_classes = True
    #: A library's begin listeners run within the branch, and its rollback listeners only after a proven rollback.
    aligns_library_events = True
    #: Django's databases are watched: they join at their first statement, and set_rollback raises no error.
    manages_django = True

    def check_work(self, work: object) -> None:
        """Raises if `Client.run` must not call the function."""
        if inspect.isgeneratorfunction(work) or inspect.isasyncgenfunction(work):
            raise TypeError("a generator would run after the transaction: pass a function that returns a list")

    def note_nesting(self) -> None:
        """Runs when a block begins within another block, and does not join it."""

    def note_takeover(self) -> None:
        """Runs when a join takes over a library's open transaction."""

    def watch_outer_block(self, connection: object, scope: Any, resource: str) -> None:
        """Runs after a commit that has included the work of a driver's own block."""
