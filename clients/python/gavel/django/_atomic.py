"""The counterpart of django.db.transaction.atomic."""

from __future__ import annotations

import contextlib
import functools
import inspect
import threading
from collections.abc import Callable, Iterator, Sequence
from types import TracebackType
from typing import Any, TypeVar, cast, overload

from django import db
from django.db import connections

from .._branch.enlistment import Isolation
from .._client import Client
from .._core.native_errors import combine_errors
from .._core.options import GlobalIsolation
from .._core.retries import retry, will_retry
from .._core.transaction import Transaction
from .._errors import Committed, Error, sqlstate
from .._libraries.django import (
    Savepoints,
    check_can_enter,
    enter_database,
    get_resource,
    has_engine,
    is_in_test_case,
    list_adapters,
    list_aliases,
)
from .._scope import Scope
from .._transport.failures import Failure
from ..testing import local_commits
from ._registration import get_client

F = TypeVar("F", bound=Callable[..., Any])

NESTED_DURABLE = "A durable atomic block cannot be nested within another atomic block."
_NO_ALIASES = (
    'atomic needs the aliases of the databases: write gavel.django.atomic("default", "billing"), or call '
    "gavel.django.register first"
)


@overload
def atomic(function: F, /) -> F: ...


@overload
def atomic(
    *aliases: str | bool | None, using: str | None = ..., savepoint: bool = ..., durable: bool = ...,
    timeout: float = ..., label: str = ..., isolation: Isolation | None = ...,
    global_isolation: GlobalIsolation | None = ..., read_only: bool = ..., retries: int = ..., separate: bool = ...,
    client: Client | None = ..., idempotency_key: str | None = ..., idempotency_body: bytes | str = ...,
) -> Atomic: ...  # fmt: skip


def atomic(
    *aliases: Any,
    using: str | None = None,
    savepoint: bool = True,
    durable: bool = False,
    timeout: float = 30.0,
    label: str = "",
    isolation: Isolation | None = None,
    global_isolation: GlobalIsolation | None = None,
    read_only: bool = False,
    retries: int = 0,
    separate: bool = False,
    client: Client | None = None,
    idempotency_key: str | None = None,
    idempotency_body: bytes | str = b"",
) -> Any:
    """Returns a block or decorator, as django.db.transaction.atomic does, for several keys of DATABASES.

    Without aliases it covers all registered databases, and each joins at its first statement. The coordinator knows a
    database by its alias, or by GAVEL_RESOURCE if its entry in DATABASES has that key. on_commit callbacks run when all
    databases have committed. An inner block makes savepoints, and has the options of the outermost block.

    `using`, `savepoint` and `durable` are Django's arguments. `retries` needs the decorator, because a block cannot be
    repeated. The other options and the errors are those of `Client.run`. `client` defaults to the client of `register`,
    or of gavel's ENGINE. If `idempotency_key` has committed before, the block does
    not run, and raises AlreadyCommitted.
    """
    if len(aliases) in (2, 3) and isinstance(aliases[1], bool):  # Django's arguments are positional too.
        aliases, savepoint, durable = aliases[:1], aliases[1], (*aliases, durable)[2]
    function = aliases[0] if len(aliases) == 1 and callable(aliases[0]) else None
    names = [alias for alias in (*aliases, using) if alias not in (None, function)]
    if not all(isinstance(alias, str) for alias in names):
        raise TypeError(_NO_ALIASES)
    options = {
        "timeout": timeout, "label": label, "isolation": isolation, "global_isolation": global_isolation,
        "read_only": read_only, "idempotency_key": idempotency_key, "idempotency_body": idempotency_body,
    }  # fmt: skip
    block = Atomic(
        cast("list[str]", names), client, options, is_lazy=not names, savepoint=savepoint, durable=durable,
        retries=retries, separate=separate,
    )  # fmt: skip
    return block if function is None else block(function)


class Atomic:
    """The result of `atomic`. Its block yields the Transaction. It is reentrant, and threads may share it."""

    def __init__(
        self, aliases: Sequence[str], client: Client | None, options: dict[str, Any], *, is_lazy: bool = True,
        savepoint: bool = True, durable: bool = False, retries: int = 0, separate: bool = False,
    ) -> None:  # fmt: skip
        self._aliases = aliases
        self._client = client
        self._options = options
        # Each database joins at its first statement.
        self._is_lazy = is_lazy
        self._savepoint = savepoint
        self._durable = durable
        self._retries = retries
        self._separate = separate
        self._thread = threading.local()

    def __call__(self, function: F) -> F:
        checks = (inspect.iscoroutinefunction, inspect.isgeneratorfunction, inspect.isasyncgenfunction)
        if any(is_deferred(function) for is_deferred in checks):
            raise TypeError("atomic cannot decorate a coroutine or generator: decorate a plain function, and call that")

        @functools.wraps(function)
        def decorated(*args: Any, **kwargs: Any) -> Any:
            def attempt() -> Any:
                with self._open_block():
                    return function(*args, **kwargs)

            # Only the outermost block can do the whole transaction again.
            is_inner = (self._client or get_client())._joins_outer(self._separate)
            return retry(attempt, 0 if is_inner else self._retries)

        return cast(F, decorated)

    def __enter__(self) -> Transaction:
        if self._retries:
            raise TypeError("a block cannot be repeated: use atomic(…, retries=N) as a decorator")
        block = self._open_block()
        tx = block.__enter__()
        vars(self._thread).setdefault("blocks", []).append(block)
        return tx

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._thread.blocks.pop().__exit__(kind, error, trace)

    def _open_block(self) -> contextlib.AbstractContextManager[Transaction]:
        # A decorator is created at import time, which may be before the registration.
        client = self._client or get_client()
        databases = [connections[alias] for alias in self._aliases or list_aliases(client._registry)]
        if not databases:
            raise TypeError(_NO_ALIASES)
        is_inner = client._joins_outer(self._separate)
        if self._durable and (is_inner or any(d.in_atomic_block and not is_in_test_case(d) for d in databases)):
            raise RuntimeError(NESTED_DURABLE)
        if is_inner:
            return self._open_inner(client, databases)
        return self._open_outermost(client, databases)

    @contextlib.contextmanager
    def _open_outermost(self, client: Client, databases: list[Any]) -> Iterator[Transaction]:
        with adapt_to_test_case(client, databases):
            connect_in_order(client, databases)
            resources = [] if self._is_lazy else [get_resource(database) for database in databases]
            tx = client.transaction(*resources, separate=self._separate, **self._options)
            with run_outermost(tx._name_candidates(map(get_resource, databases))) as scope:
                for database in databases:
                    adapter = enter_database(database, scope)
                    if not self._is_lazy:
                        adapter.join()
                yield tx

    @contextlib.contextmanager
    def _open_inner(self, client: Client, databases: list[Any]) -> Iterator[Transaction]:
        with client.transaction(**self._options) as tx:  # It checks the options against the outermost block.
            scope = tx._require_blocking().scope
            for database in databases:
                enter_database(database, scope)
        with Savepoints(scope, savepoint=self._savepoint):
            yield tx


def adapt_to_test_case(client: Client, databases: list[Any]) -> contextlib.AbstractContextManager[None]:
    """With gavel's ENGINE, a TestCase turns the test mode on even if Django has not created its databases."""
    is_needed = not client._registry.is_test_mode and any(has_engine(d) and is_in_test_case(d) for d in databases)
    return local_commits(client) if is_needed else contextlib.nullcontext()


def connect_in_order(client: Client, databases: list[Any]) -> None:
    """All blocks connect in one order, so pools cannot deadlock. Earlier code has often used the default database."""
    for database in sorted(databases, key=lambda d: (d.alias != db.DEFAULT_DB_ALIAS, d.alias)):
        try:
            check_can_enter(database, client._registry)
        except db.OperationalError as error:
            if not (client._registry.is_test_mode or will_retry(error)):
                client._service.failures.record(Failure(get_resource(database), sqlstate(error)), has_id=False)
            raise


@contextlib.contextmanager
def run_outermost(tx: Transaction) -> Iterator[Scope]:
    """Runs a transaction with Django's rules for set_rollback and for the errors of callbacks."""
    try:
        with tx:
            scope = tx._require_blocking().scope
            yield scope
            is_marked = any(adapter.database.needs_rollback for adapter in list_adapters(scope))
            if is_marked and scope.open:
                tx.rollback("Django has marked the block for rollback")
    except Committed as error:
        raise add_hook_class(error) from error.__cause__
    finally:
        _finish_interrupted(tx)


def _finish_interrupted(tx: Transaction) -> None:
    """A signal handler's error can skip the end of a block. Later work must not land in that block."""
    if committer := tx._committer:
        if committer.active:
            tx.rollback("the end of its block was interrupted")
        committer.scope.leave()
        for adapter in list_adapters(committer.scope):
            adapter.leave()


def add_hook_class(error: Committed) -> Committed:
    """Django raises a callback's own error. The class of a database error is left out, because it means a rollback."""
    cause = error.__cause__
    if not isinstance(cause, Exception) or isinstance(cause, (Error, db.Error)) or sqlstate(cause):
        return error
    try:
        return combine_errors(error, cause)
    except TypeError:  # The class is final, or cannot be created without arguments.
        return error
