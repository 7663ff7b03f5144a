"""Django loads a backend from its module `base`."""

from __future__ import annotations

from functools import partial
from typing import Any

from django.db.backends.postgresql import base

from ..._libraries.find_driver import watch_new_connection
from ..._scope import Scope
from .._backend import EngineWrapper

__all__ = ["DatabaseWrapper"]


class DatabaseWrapper(EngineWrapper, base.DatabaseWrapper):  # type: ignore[misc]
    """Django's PostgreSQL backend, with transactions across all databases that have this backend.

    The outermost transaction.atomic covers each such database that it uses, and an inner block is a savepoint at all of
    them. If the outermost block ends without an error or a mark for rollback, all its changes are durable. The errors
    are those of `gavel.django.atomic`. A database with autocommit off stays outside the transactions.

    To extend another PostgreSQL backend, inherit from this class first, and from that backend's class second.
    """

    def chunked_cursor(self) -> Any:
        cursor, block = super().chunked_cursor(), self.gavel_adapter or self.gavel_ordinary
        if block and not cursor.withhold:
            cursor.close = partial(self._close_chunked_cursor, cursor.cursor, block.scope)
        return cursor

    def _close_chunked_cursor(self, cursor: Any, scope: Scope) -> None:
        """The server drops the cursor at the end of its transaction. A CLOSE would then make a later block fail."""
        if scope.open:
            cursor.close()
        elif self.Database.__name__ == "psycopg":
            self.Database.Cursor.close(cursor)

    def get_connection_params(self) -> Any:
        params = super().get_connection_params()
        if self.Database.__name__ == "psycopg2":
            from ...psycopg2 import Connection

            params.setdefault("connection_factory", Connection)
        return params

    def get_new_connection(self, conn_params: Any) -> Any:
        connection = super().get_new_connection(conn_params)
        watch_new_connection(connection)
        return connection

    def _configure_connection(self, connection: Any) -> Any:
        watch_new_connection(connection)  # The program can take a connection from Django's pool before Django does.
        return super()._configure_connection(connection)
