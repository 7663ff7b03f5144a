"""The common part of gavel's database backends."""

from __future__ import annotations

import contextlib
import functools
import sys
from typing import Any

import django
from django.apps import apps
from django.core import checks
from django.db import connections
from django.db.backends.base.base import BaseDatabaseWrapper

from .._branch.driver import Driver
from .._libraries.compatibility import require_version
from .._libraries.django import exempt_aliases, get_adapter
from .._libraries.django_engine import BACKEND, BACKEND_CLASS, EngineAdapter, cover_databases, is_free
from .._scope import current_scope, detached
from ..testing import local_commits
from ._blocks import can_manage, find_view_exemptions, open_block, patch_atomic
from ._checks import check_copies, check_engines, check_resources
from ._middleware import patch_handler
from ._ordinary import OrdinaryBlock
from ._registration import get_client

require_version("Django", django.__version__, "4.2")
BACKEND_CLASS.require(BaseDatabaseWrapper)
patch_atomic()
patch_handler()
checks.register(check_engines)
checks.register(check_copies)
checks.register(check_resources, checks.Tags.database)

_BLOCK_METHODS = frozenset({"commit", "_commit", "set_autocommit", "_set_autocommit"})

_test_mode = contextlib.ExitStack()


class EngineWrapper(BaseDatabaseWrapper):  # type: ignore[misc]
    gavel_create_adapter = EngineAdapter
    gavel_adapter: EngineAdapter | None = None
    #: The ordinary transaction that covers the database, and the driver that such transactions reuse.
    gavel_ordinary: OrdinaryBlock | None = None
    gavel_driver: Driver | None = None
    #: See `acting_locally`.
    gavel_is_local = False
    #: New outermost blocks are Django's own, because XA forbids DDL.
    gavel_allows_ddl = False

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        self.creation_class: type = _add_test_mode(self.creation_class)
        super().__init__(*args, **kwargs)
        BACKEND.require(self)
        others = [c for c in type(self).__mro__ if not c.__module__.startswith(("gavel.", "django.db.backends."))]
        #: No other backend overrides the begin or the commit of a block.
        self.gavel_has_plain_blocks = all(_BLOCK_METHODS.isdisjoint(vars(other)) for other in others)
        #: For each open transaction.atomic that names this database: its adapter's blocks, or [] if it is Django's own.
        self.gavel_blocks: list[list[Any]] = []
        # Django may load this module from within Atomic.__enter__. That one block has the original methods, so
        # set_autocommit begins its transaction, and commit or rollback ends it.
        self._first_block: contextlib.AbstractContextManager[None] | None = None

    def gavel_is_independent(self) -> bool:
        """Reports whether the program has created this connection itself, or has turned autocommit off."""
        is_manual = not (self.commit_on_exit if self.in_atomic_block else is_free(self))
        return is_manual or self.alias not in connections or connections[self.alias] is not self

    def _get_shared_adapter(self) -> EngineAdapter | None:
        """Returns the adapter if the current call applies to all databases of a transaction."""
        if self.gavel_is_local:
            return None
        get_adapter(self)
        return self.gavel_adapter

    def _is_savepoint_deferred(self) -> bool:
        return bool(self.gavel_ordinary and not (self.gavel_ordinary.branch or self.gavel_adapter))

    def _savepoint(self, *args: Any, **kwargs: Any) -> None:
        if not self._is_savepoint_deferred():
            super()._savepoint(*args, **kwargs)

    def _savepoint_commit(self, *args: Any, **kwargs: Any) -> None:
        if not self._is_savepoint_deferred():
            super()._savepoint_commit(*args, **kwargs)

    def _savepoint_rollback(self, *args: Any, **kwargs: Any) -> None:
        if not self._is_savepoint_deferred():
            super()._savepoint_rollback(*args, **kwargs)

    def _list_peers(self) -> list[Any]:
        adapter = self.gavel_adapter and self._get_shared_adapter()
        return [peer.database for peer in adapter.list_peers()] if adapter else [self]

    def ensure_connection(self) -> None:
        if not (self.gavel_is_local or self.gavel_ordinary) or self.connection is None:
            self._enter_if_new()
            super().ensure_connection()

    def temporary_connection(self) -> Any:
        """Django closes a connection that it has opened to read the server's version. That would fail the block."""
        self._enter_if_new()
        if self.gavel_adapter:
            self.ensure_connection()
        return super().temporary_connection()

    def _enter_if_new(self) -> None:
        """Covers a database that the project has added since the start of the block."""
        scope = None if self.gavel_adapter or self.gavel_ordinary else current_scope()
        if scope and scope.open and not self.gavel_is_independent() and scope.owner and scope in exempt_aliases:
            cover_databases(scope, exempt_aliases[scope])

    def connect(self) -> None:
        if apps.ready:
            get_client()  # Once the database is registered, its statements cannot escape a transaction.
        get_adapter(self)
        with self.gavel_adapter.connect_late() if self.gavel_adapter else detached():
            super().connect()

    def close_if_health_check_failed(self) -> None:
        adapter = self.gavel_adapter
        if not (self.gavel_is_local or self.health_check_done):
            is_due = self.settings_dict["CONN_HEALTH_CHECKS"]
            with adapter.suspend_block() if is_due and adapter and adapter.is_unused() else contextlib.nullcontext():
                super().close_if_health_check_failed()

    def close(self) -> None:
        get_adapter(self)
        adapter = self.gavel_adapter
        if adapter is None:
            super().close()
            return
        self.validate_thread_sharing()
        if adapter.is_unused() and not self.gavel_blocks:
            with adapter.suspend_block():
                super().close()
            return
        # Django rolls back without an error, but only the blocks that name this database.
        is_silent = bool(self.gavel_blocks or self._first_block) or self.get_rollback()
        adapter.abandon_connection()
        with detached():
            super().close()
        self.needs_rollback = is_silent
        if self._first_block:
            self.closed_in_transaction = False  # Otherwise Django would not call rollback.

    def get_autocommit(self) -> bool:
        if self.gavel_adapter:
            return False
        return is_free(self) if self.gavel_is_local and self.connection is None else bool(super().get_autocommit())

    def set_autocommit(self, autocommit: bool, force_begin_transaction_with_broken_autocommit: bool = False) -> None:
        is_from_atomic = force_begin_transaction_with_broken_autocommit
        if self.gavel_is_local and self.connection is None:
            self.autocommit = autocommit
        elif is_from_atomic and not self.gavel_is_local and can_manage(self):
            block = open_block([self.alias], find_view_exemptions(self, sys._getframe()))
            block.__enter__()
            self._first_block = block
        else:
            super().set_autocommit(autocommit, is_from_atomic)

    def commit(self) -> None:
        self._end_first_block(is_rollback=False)
        super().commit()

    def rollback(self) -> None:
        self._end_first_block(is_rollback=True)
        super().rollback()

    def _end_first_block(self, *, is_rollback: bool) -> None:
        if self._first_block and not self.in_atomic_block:
            block, self._first_block = self._first_block, None
            self.in_atomic_block: bool = self.gavel_adapter is not None
            self.needs_rollback = is_rollback
            block.__exit__(None, None, None)

    def savepoint(self) -> Any:
        adapter = self._get_shared_adapter()
        return adapter.create_shared_savepoint() if adapter else super().savepoint()

    def savepoint_commit(self, sid: str) -> None:
        if adapter := self._get_shared_adapter():
            adapter.end_shared_savepoint(sid, is_rollback=False)
        else:
            super().savepoint_commit(sid)

    def savepoint_rollback(self, sid: str) -> None:
        if adapter := self._get_shared_adapter():
            adapter.end_shared_savepoint(sid, is_rollback=True)
        else:
            super().savepoint_rollback(sid)

    def get_rollback(self) -> bool:
        return bool(super().get_rollback()) or any(peer.needs_rollback for peer in self._list_peers())

    def set_rollback(self, rollback: bool) -> None:
        for peer in self._list_peers():
            super(EngineWrapper, peer).set_rollback(rollback)

    def validate_no_broken_transaction(self) -> None:
        if self.gavel_adapter or self.needs_rollback:
            peers = self._list_peers()
            for peer in peers:
                # If the error was at another database, Django's own backend would run the statement.
                if peer.needs_rollback and peer is not self:
                    adapter = peer.gavel_adapter
                    adapter.scope.has_refused_work |= not (self.needs_rollback and adapter.is_unused())
            for peer in peers:
                super(EngineWrapper, peer).validate_no_broken_transaction()

    def on_commit(self, *args: Any, **kwargs: Any) -> None:
        self._enter_if_new()
        super().on_commit(*args, **kwargs)
        if self.gavel_adapter:
            self.gavel_adapter.number_last_callback()


@functools.cache
def _add_test_mode(creation_class: Any) -> type:
    class DatabaseCreation(creation_class):  # type: ignore[misc]
        """No coordinator knows Django's test databases, so the client is in test mode while they exist."""

        def create_test_db(self, *args: Any, **kwargs: Any) -> Any:
            _start_test_mode()
            return super().create_test_db(*args, **kwargs)

        def setup_worker_connection(self, *args: Any, **kwargs: Any) -> None:
            _start_test_mode()  # A worker that is spawned instead of forked has a new client.
            super().setup_worker_connection(*args, **kwargs)

        def destroy_test_db(self, *args: Any, **kwargs: Any) -> None:
            with _test_mode:
                super().destroy_test_db(*args, **kwargs)

    return DatabaseCreation


def _start_test_mode() -> None:
    if "django.test" in sys.modules:
        _test_mode.enter_context(local_commits(get_client()))
