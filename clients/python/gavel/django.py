"""One transaction over several databases of Django.

with gavel.django.atomic("default", "billing"):
    ...
"""

from __future__ import annotations

import contextlib
import functools
import inspect
from collections.abc import Callable, Iterator
from types import TracebackType
from typing import Any, TypeVar, cast

from django.db import connections, transaction

from ._adapter import Adapter
from ._barrier import GlobalIsolation, needs_barriers
from ._branch import Branch
from ._client import Client, default_client
from ._driver import Status, require_attributes
from ._find_driver import MYSQL, find_driver
from ._retries import retry
from ._scope import Scope
from ._statements import Isolation
from ._transaction import Transaction

__all__ = ["Atomic", "atomic"]

F = TypeVar("F", bound=Callable[..., Any])


def atomic(
    *aliases: str,
    timeout: float = 30.0,
    label: str = "",
    isolation: Isolation | None = None,
    global_isolation: GlobalIsolation | None = None,
    retries: int = 0,
    client: Client | None = None,
) -> Atomic:
    """Returns a block or decorator, as django.db.transaction.atomic does, for several keys of DATABASES.

    The coordinator knows a database by its alias, or by GAVEL_RESOURCE if its entry in DATABASES has that key. Inner
    atomic blocks are savepoints, and on_commit callbacks run when all databases have committed. Within another block of
    this function that has the same aliases it makes savepoints too, and the options are those of the outer block.
    An inner block that names a `global_isolation` which the outer one lacks is refused.

    `retries` needs the decorator, because a block cannot be repeated. The other options and the errors are those of
    `Client.run`. `client` defaults to one with the settings of the environment.
    """
    if not aliases or not all(isinstance(alias, str) for alias in aliases):
        raise TypeError('atomic needs the aliases of the databases: write gavel.django.atomic("default", "billing")')

    def begin(*resources: str) -> Transaction:
        return (client or default_client()).transaction(
            *resources, timeout=timeout, label=label, isolation=isolation, global_isolation=global_isolation
        )

    return Atomic(aliases, begin, retries, needs_barriers(global_isolation or "none"))


class Atomic:
    """The result of `atomic`. Its block yields the Transaction."""

    def __init__(
        self, aliases: tuple[str, ...], begin: Callable[..., Transaction], retries: int, is_isolated: bool = False
    ) -> None:
        self._is_isolated = is_isolated
        self._aliases = aliases
        self._begin = begin
        self._retries = retries

    def __call__(self, function: F) -> F:
        if inspect.iscoroutinefunction(function) or inspect.isgeneratorfunction(function):
            raise TypeError("atomic cannot decorate a coroutine or generator: decorate a plain function, and call that")

        @functools.wraps(function)
        def decorated(*args: Any, **kwargs: Any) -> Any:
            def attempt() -> Any:
                with self._block():
                    return function(*args, **kwargs)

            # Only the outermost block can do the whole transaction again.
            return retry(attempt, 0 if self._outer() else self._retries)

        return cast(F, decorated)

    def __enter__(self) -> Transaction:
        if self._retries:
            raise TypeError("a block cannot be repeated: use atomic(…, retries=N) as a decorator")
        block = self._block()
        tx = block.__enter__()
        # The connection belongs to one thread, and this object may not.
        vars(connections[self._aliases[0]]).setdefault("gavel_blocks", []).append(block)
        return tx

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        vars(connections[self._aliases[0]])["gavel_blocks"].pop().__exit__(kind, error, trace)

    def _outer(self) -> Transaction | None:
        """Returns the transaction of an enclosing block that has all of the aliases."""
        outer = {vars(connections[alias]).get("gavel_transaction") for alias in self._aliases}
        return outer.pop() if len(outer) == 1 else None

    @contextlib.contextmanager
    def _block(self) -> Iterator[Transaction]:
        outer = self._outer()
        if outer is not None:
            if self._is_isolated and not outer._options.is_isolated:
                raise ValueError("the enclosing block lacks global_isolation: give the option to the outermost block")
            with contextlib.ExitStack() as savepoints:
                for alias in self._aliases:
                    savepoints.enter_context(transaction.atomic(using=alias))
                yield outer
            return
        databases = [connections[alias] for alias in self._aliases]
        for database in databases:
            _check(database)
        resources = [database.settings_dict.get("GAVEL_RESOURCE", database.alias) for database in databases]
        with self._begin(*resources) as tx:
            for resource, database in zip(resources, databases):
                tx.join(resource, _DatabaseAdapter(database, tx))
            yield tx


def _check(database: Any) -> None:
    if database.vendor == "mysql":
        raise TypeError(MYSQL)
    if database.vendor != "postgresql":
        raise TypeError(f"database {database.alias!r} ({database.vendor}) cannot join: use PostgreSQL")
    require_attributes("Django", database, "run_on_commit", "run_and_clear_commit_hooks", "savepoint_ids")
    if not database.get_autocommit():
        raise transaction.TransactionManagementError(
            f"database {database.alias!r} is in a transaction already: make gavel.django.atomic with all aliases the "
            "outermost block, without ATOMIC_REQUESTS, and test it with TransactionTestCase"
        )


class _DatabaseAdapter(Adapter):
    """Keeps Django in an atomic block for the time of the branch."""

    def __init__(self, database: Any, tx: Transaction) -> None:
        self._database = database
        self._tx = tx
        self._block: Any = None
        self._branch: Branch | None = None
        self._callbacks: list[Any] = []

    async def attach(self, scope: Scope, resource: str, bind: object) -> Branch:
        block = transaction.atomic(using=self._database.alias)
        block.__enter__()
        self._block, self._database.gavel_transaction = block, self._tx
        driver = find_driver(self._database.connection)
        self._branch = Branch(scope, resource, driver)
        return self._branch

    async def before_prepare(self) -> None:
        branch = self._branch
        if branch is not None and self._database.needs_rollback:
            raise branch.scope.fail("Django has marked the block for rollback", resource=branch.resource)
        if branch is not None and self._database.savepoint_ids:
            raise branch.scope.fail("an inner atomic block is still open", resource=branch.resource)

    async def release(self, committed: bool) -> None:
        if self._block is None:
            return
        database = self._database
        del database.gavel_transaction
        self._callbacks = database.run_on_commit
        if self._branch is not None and self._branch.driver.status() is Status.CLOSED:
            database.close()  # Django connects again at the next query.
        # The branch has ended, so this only resets Django. A commit would run the callbacks while the other databases
        # are still in their blocks.
        database.set_rollback(True)
        self._block.__exit__(None, None, None)

    async def after_commit(self) -> None:
        self._database.run_on_commit = self._callbacks
        self._database.run_and_clear_commit_hooks()
