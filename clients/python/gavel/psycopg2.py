"""A connection of psycopg2 that gavel can guard completely.

connection = psycopg2.connect(dsn, connection_factory=gavel.psycopg2.Connection)
"""

from __future__ import annotations

from functools import partial
from typing import Any

from psycopg2 import extensions

from ._libraries.psycopg2 import GuardedConnection, call_guarded, guard_cursors
from ._postgres.guard import Kind, note_hidden_reads

__all__ = ["Connection"]


class Connection(extensions.connection, GuardedConnection):
    """Works as a plain connection. Its commit(), rollback() and cursors of any class pass the guard."""

    def cursor(self, name: Any = None, cursor_factory: Any = None, *args: Any, **kwargs: Any) -> Any:
        default: Any = self.cursor_factory
        base = cursor_factory or default or extensions.cursor
        if not isinstance(base, type):
            raise TypeError(f"cursor_factory must be a class (got {base!r})")
        return super().cursor(name, guard_cursors(base), *args, **kwargs)

    def lobject(self, *args: Any, **kwargs: Any) -> Any:
        note_hidden_reads(self)
        return call_guarded(self, partial(super().lobject, *args, **kwargs))

    def commit(self) -> None:
        call_guarded(self, super().commit, Kind.COMMIT)

    def rollback(self) -> None:
        if self.closed or self.get_transaction_status() == extensions.TRANSACTION_STATUS_IDLE:
            super().rollback()
        else:
            call_guarded(self, super().rollback, Kind.ROLLBACK)
