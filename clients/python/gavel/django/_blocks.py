"""Django's transaction.atomic at the databases with gavel's ENGINE.

A backend is not told about a block without a savepoint, about a block's exception, or that a block belongs to a
TestCase. The engine therefore wraps the two methods of Django's Atomic. Other databases pass through unchanged.
"""

from __future__ import annotations

import contextlib
import functools
import sys
import time
from collections.abc import Iterator
from types import FrameType
from typing import Any

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.core.signals import setting_changed
from django.db import connections, transaction

from .._core.commit import MAX_TIMEOUT
from .._core.ordinary import can_be_ordinary, was_delegate
from .._libraries.django import (
    Savepoints,
    acting_locally,
    enter_database,
    exempt_aliases,
    get_adapter,
    get_resource,
    has_engine,
    is_in_test_case,
    list_adapters,
)
from .._libraries.django_engine import TRANSACTION_MODULE, cover_databases, find_uncovered, is_free, list_engine_aliases
from .._scope import Scope, current_scope
from ._atomic import NESTED_DURABLE, adapt_to_test_case, connect_in_order, run_outermost
from ._ordinary import AtomicMethods, OrdinaryBlock, is_ready
from ._registration import get_client

# Django's own methods, by the engine's wrappers. A query cache wraps them too, and must see each block at all databases
# from its start. The lookup then fails, and no transaction is ordinary.
_unwrapped_methods: dict[tuple[object, object], AtomicMethods] = {}


@functools.cache
def patch_atomic() -> None:
    TRANSACTION_MODULE.require(transaction)
    enter_original, exit_original = transaction.Atomic.__enter__, transaction.Atomic.__exit__
    setting_changed.connect(lambda **_: _read_timeout.cache_clear(), weak=False)
    originals = AtomicMethods(enter_original, exit_original)

    @functools.wraps(enter_original)
    def enter(block: Any) -> None:
        database = transaction.get_connection(block.using)
        if not has_engine(database) or database.gavel_is_local:
            enter_original(block)
        elif blocks := _enter_ordinary(block, database):
            database.gavel_blocks.append(blocks)
        elif can_manage(database) and (get_adapter(database) or not block._from_testcase):
            _check_durable(block, database)
            exempt = find_view_exemptions(database, sys._getframe(1))
            manager = open_block([database.alias], exempt, savepoint=block.savepoint)
            manager.__enter__()
            database.atomic_blocks[-1]._from_testcase = block._from_testcase
            database.gavel_adapter.blocks.append(manager)
            database.gavel_blocks.append(database.gavel_adapter.blocks)
        else:
            if not database.in_atomic_block:
                database.close_if_health_check_failed()
                database.ensure_connection()
            with acting_locally(database):
                enter_original(block)
            database.gavel_blocks.append([])

    @functools.wraps(exit_original)
    def exit(block: Any, exc_type: Any, exc_value: Any, traceback: Any) -> None:
        database = transaction.get_connection(block.using)
        is_recorded = has_engine(database) and not database.gavel_is_local and database.gavel_blocks
        # Django lets the blocks of different databases end in any order. The innermost block always ends here.
        if is_recorded and (managers := database.gavel_blocks.pop()):
            managers.pop().__exit__(exc_type, exc_value, traceback)
        else:
            exit_original(block, exc_type, exc_value, traceback)

    transaction.Atomic.__enter__, transaction.Atomic.__exit__ = enter, exit
    if all(getattr(method, "__globals__", None) is vars(transaction) for method in originals):
        _unwrapped_methods[enter, exit] = originals


def _enter_ordinary(block: Any, database: Any) -> list[Any] | None:
    """Enters a block of an ordinary transaction if possible, and returns that transaction's blocks."""
    ordinary: OrdinaryBlock | None = database.gavel_ordinary
    if block._from_testcase:
        return None
    if ordinary:
        return ordinary.blocks if ordinary.enter_inner(block) else None
    if ordinary := _create_ordinary([database], find_view_exemptions(database, sys._getframe(2))):
        ordinary.__enter__()
        ordinary.blocks.append(ordinary)
        return ordinary.blocks
    return None


def _create_ordinary(named: list[Any], exempt: set[str]) -> OrdinaryBlock | None:
    first, methods = named[0], _unwrapped_methods.get((transaction.Atomic.__enter__, transaction.Atomic.__exit__))
    if methods is None or first.in_atomic_block or current_scope():
        return None
    aliases = list_engine_aliases()
    client = get_client(aliases)
    if not (can_be_ordinary(client) and all(map(is_free, named))):
        return None
    if first.vendor == "mysql" and (first.gavel_allows_ddl or not was_delegate(client, get_resource(first))):
        return None
    timeout = _read_timeout()
    first.close_if_health_check_failed()
    if first.connection is None or len(named) > 1:
        connect_in_order(client, named)
    databases = [first, *[connections[alias] for alias in aliases if alias != first.alias]]
    return OrdinaryBlock(client, databases, exempt, timeout, methods) if all(map(is_ready, databases)) else None


def open_request_block(aliases: list[str], exempt: set[str]) -> contextlib.AbstractContextManager[None]:
    return _create_ordinary([connections[alias] for alias in aliases], exempt) or open_block(aliases, exempt)


def can_manage(database: Any) -> bool:
    """Reports whether a new block at the database belongs to gavel. Otherwise it is Django's own block."""
    if get_adapter(database):
        return True
    scope = current_scope()
    if database.gavel_allows_ddl and not scope:
        return False
    if scope and scope.owner.options.registry is not get_client()._registry:
        return False  # The database's statements are refused unless it joins that transaction.
    return is_free(database) and not (scope and database.alias in exempt_aliases.get(scope, ()))


def find_view_exemptions(database: Any, caller: FrameType | None) -> set[str]:
    """Returns the exempt aliases of the view that a block decorates. `caller` is at or within its `with` statement.

    Django wraps the views of the first requests itself if it has not loaded the engine yet. Its blocks do not know
    their view, so only the decorator's frame has it.
    """
    if not database.settings_dict["ATOMIC_REQUESTS"] or get_adapter(database):
        return set()
    while caller and caller.f_code.co_name in ("__enter__", "set_autocommit"):
        caller = caller.f_back
    view = caller.f_locals.get("func") if caller and caller.f_globals is vars(contextlib) else None
    exempt: set[str] = getattr(view, "_non_atomic_requests", set())
    return set() if database.alias in exempt else exempt


def _check_durable(block: Any, database: Any) -> None:
    is_nested = not is_in_test_case(database) if get_adapter(database) else current_scope() is not None
    if block.durable and is_nested:
        raise RuntimeError(NESTED_DURABLE)


def open_block(
    aliases: list[str], exempt: set[str], *, savepoint: bool = True
) -> contextlib.AbstractContextManager[None]:
    """Returns one block in place of Django's blocks at some databases."""
    databases = [connections[alias] for alias in aliases]
    adapter = get_adapter(databases[0])
    if scope := adapter.scope if adapter else current_scope():
        return _open_inner(scope, databases, savepoint)
    return _open_outermost(databases, exempt, savepoint)


@contextlib.contextmanager
def _open_outermost(databases: list[Any], exempt: set[str], savepoint: bool) -> Iterator[None]:
    client = get_client()
    with adapt_to_test_case(client, databases):
        tx, needed = client.transaction(timeout=_read_timeout()), databases
        if tx._options.has_snapshots:  # All databases join at the start.
            needed = [*databases, *find_uncovered(exempt)]
        connect_in_order(client, databases if client._registry.is_test_mode else needed)
        with run_outermost(tx._name_candidates(map(get_resource, needed))) as scope:
            if not scope.id:  # Django has no timeout, so gavel's timeout starts when the block needs the coordinator.
                scope.deadline, scope.follows_framework = time.monotonic() + MAX_TIMEOUT, True
            for database in databases:
                if savepoint or not database.in_atomic_block:  # Django would log a statement for the block.
                    enter_database(database, scope)
            cover_databases(scope, exempt)
            yield


@contextlib.contextmanager
def _open_inner(scope: Scope, databases: list[Any], savepoint: bool) -> Iterator[None]:
    if not scope.open:
        raise scope.late_error()
    for database in databases:
        enter_database(database, scope)
        if database.connection is None and not database.closed_in_transaction:
            database.ensure_connection()
    if databases[0].get_rollback():  # Django sets no savepoint in a broken block.
        for adapter in list_adapters(scope):
            adapter.database.needs_rollback = True
    with Savepoints(scope, savepoint=savepoint):
        yield


@functools.cache
def _read_timeout() -> float:
    timeout = getattr(settings, "GAVEL_TIMEOUT", 30.0)
    if not (isinstance(timeout, (int, float)) and timeout > 0):
        raise ImproperlyConfigured(f"GAVEL_TIMEOUT must be a positive number of seconds (got {timeout!r})")
    return timeout
