"""A connection of psycopg2 whose calls and cursors gavel guards.

connection = psycopg2.connect(dsn, connection_factory=gavel.psycopg2.Connection)
"""

from __future__ import annotations

from typing import Any

from psycopg2 import extensions

from ._libraries.psycopg2_connection import GuardedConnection

__all__ = ["Connection"]


class Connection(GuardedConnection, extensions.connection):
    """Works as a plain connection. Its commit(), rollback() and cursors of any class pass the guard.

    A cursor from a constructor, as in DictCursor(connection), bypasses this class.
    """

    _gavel_is_strict = True

    def cursor(self, name: Any = None, cursor_factory: Any = None, *args: Any, **kwargs: Any) -> Any:
        """Raises TypeError unless the factory is a class."""
        return super().cursor(name, cursor_factory, *args, **kwargs)

    def lobject(self, *args: Any, **kwargs: Any) -> Any:
        """Is refused wherever a statement would be."""
        return super().lobject(*args, **kwargs)

    def commit(self) -> None:
        """Within a transaction of gavel, it commits nothing and raises Aborted."""
        super().commit()

    def rollback(self) -> None:
        """Within a transaction of gavel, it makes the transaction fail."""
        super().rollback()
