"""Django loads a backend from its module `base`."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Iterator
from typing import Any

from django.core.management.commands import createcachetable
from django.db import connections, transaction
from django.db.backends.mysql import base

from ..._branch.driver import Driver, unjoined_checks
from ..._libraries.django import fail_as_unjoined
from ..._libraries.django_engine import EngineAdapter, list_engine_aliases
from ..._libraries.find_driver import find_driver, unwrap
from ..._libraries.mysql import patch_mysql_drivers
from ..._scope import current_scope
from .._backend import EngineWrapper

__all__ = ["DatabaseWrapper"]


class _Adapter(EngineAdapter):
    """The driver stays in autocommit mode. A change would send a statement to each database, even if it is unused."""

    _guarded: object = None

    def enter(self) -> None:
        try:
            self._set_driver_autocommit(self._is_enclosed)
            super().enter()
        finally:
            if self._block is None:
                self._set_driver_autocommit(True)

    def adopt_block(self, driver: Driver | None) -> None:
        self._set_driver_autocommit(False)
        super().adopt_block(driver)

    def leave(self) -> None:
        try:
            super().leave()
        finally:
            if self.database.gavel_adapter is None:
                self._set_driver_autocommit(True)

    def _set_driver_autocommit(self, autocommit: bool) -> None:
        self.database.gavel_keeps_autocommit = not autocommit
        if self._guarded is not None:
            unjoined_checks.pop(self._guarded, None)
        self._guarded = None if autocommit else unwrap(self.database.connection)
        if self._guarded is not None:
            unjoined_checks[self._guarded] = self._refuse_driver_call

    def _refuse_driver_call(self, _: object) -> None:
        raise fail_as_unjoined(self.scope, self._resource)


class DatabaseWrapper(EngineWrapper, base.DatabaseWrapper):  # type: ignore[misc]
    """Django's backend for MySQL and MariaDB, with the transactions of `gavel.django.postgresql`.

    XA forbids DDL. So migrations, flush and createcachetable use Django's own blocks, which refuse other databases.
    """

    gavel_create_adapter = _Adapter
    #: A branch begins and ends the transaction of the current block.
    gavel_keeps_autocommit = False

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        self.ops_class: type = _allow_ddl_in_flush(self.ops_class)
        self.SchemaEditorClass: type = _allow_ddl_in_migrations(self.SchemaEditorClass)
        super().__init__(*args, **kwargs)

    def get_new_connection(self, conn_params: Any) -> Any:
        patch_mysql_drivers()
        connection = super().get_new_connection(conn_params)
        find_driver(connection)  # It installs the guard.
        return connection

    def _set_autocommit(self, autocommit: bool) -> None:
        # The block's code may have turned the driver's autocommit off. Otherwise the driver sends nothing.
        if autocommit or not self.gavel_keeps_autocommit:
            super()._set_autocommit(autocommit)

    def _commit(self) -> None:
        if not self.gavel_keeps_autocommit:
            super()._commit()

    def _rollback(self) -> None:
        if not self.gavel_keeps_autocommit:
            super()._rollback()


@contextlib.contextmanager
def _allow_ddl(database: Any) -> Iterator[None]:
    def refuse_in_block(execute: Callable[..., Any], *args: Any) -> Any:
        if database.in_atomic_block and not database.gavel_adapter:
            raise transaction.TransactionManagementError(
                f"a migration at MySQL or MariaDB cannot use database {args[-1]['connection'].alias!r} in its atomic "
                "block: use schema_editor.connection.alias, or gavel.django.atomic in an operation with atomic=False"
            )
        return execute(*args)

    with contextlib.ExitStack() as stack:
        if isinstance(database, DatabaseWrapper) and not (database.in_atomic_block or current_scope()):
            for alias in set(list_engine_aliases()) - {database.alias}:
                stack.enter_context(connections[alias].execute_wrapper(refuse_in_block))
            stack.callback(setattr, database, "gavel_allows_ddl", database.gavel_allows_ddl)
            database.gavel_allows_ddl = True
        yield


@functools.cache
def _allow_ddl_in_flush(operations: Any) -> type:
    class DatabaseOperations(operations):  # type: ignore[misc]
        def execute_sql_flush(self, *args: Any, **kwargs: Any) -> None:
            with _allow_ddl(self.connection):
                super().execute_sql_flush(*args, **kwargs)

    return DatabaseOperations


@functools.cache
def _allow_ddl_in_migrations(editor: Any) -> type:
    class DatabaseSchemaEditor(editor):  # type: ignore[misc]
        def __enter__(self) -> Any:
            entered, self._gavel_blocks = super().__enter__(), contextlib.ExitStack()
            self._gavel_blocks.enter_context(_allow_ddl(self.connection))
            return entered

        def __exit__(self, *details: Any) -> None:
            with self._gavel_blocks:
                super().__exit__(*details)

    return DatabaseSchemaEditor


def _allow_ddl_in_createcachetable() -> None:
    original = createcachetable.Command.handle

    @functools.wraps(original)
    def handle(*args: Any, **options: Any) -> Any:
        with _allow_ddl(connections[options["database"]]):
            return original(*args, **options)

    createcachetable.Command.handle = handle


_allow_ddl_in_createcachetable()
