"""The client of a coordinator."""

from __future__ import annotations

import inspect
import os
import threading
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, TypeVar

from ._branch.enlistment import Isolation
from ._core.lock import LocalLock, Lock
from ._core.options import SNAPSHOT_LEVELS, GlobalIsolation, Options, validate_level
from ._core.retries import retry, retry_async
from ._core.source import Registry
from ._core.transaction import AsyncTransaction, Transaction
from ._errors import Refused
from ._execute import Executed, Statement
from ._libraries.branches import TEXTS
from ._libraries.find_adapter import find_adapter
from ._libraries.mysql import patch_mysql_drivers
from ._libraries.pools import find_source
from ._scope import current_scope
from ._tasks import run_blocking
from ._transport.coordinators import Coordinators
from ._transport.credentials import TLS
from ._transport.idempotency import create_key
from ._transport.prefetch import BeginRequest
from ._transport.service import TransactionService

T = TypeVar("T")


class Client:
    """A client of one coordinator, or of several that share a log. Threads may share it.

    Create it with `gavel.connect`.
    """

    _coordinators: Coordinators
    _service: TransactionService
    _registry: Registry
    _global_isolation: GlobalIsolation
    _plain_commit: bool

    def __init__(self, *_: object, **__: object) -> None:
        raise TypeError("gavel.Client has no constructor: call gavel.connect(pools, url=…)")

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Sends pending failure reports, returns prefetched transactions, and closes idle connections."""
        self._service.failures.close()
        self._service.reservations.close()
        self._service.prefetched.close()
        self._coordinators.close()

    def register(self, resource: str, pool: object, *, bind: object = None) -> None:
        """Names the pool from which transactions take their connection to a resource. Call it at start-up.

        It takes a pool of psycopg 3, psycopg2 or asyncpg, or an engine, sessionmaker or scoped_session of SQLAlchemy.
        Register a session factory with several binds once for each database, with that engine as `bind`.

        Within a block, statements on the pool's other connections are refused.
        """
        if resource in self._registry.sources:
            raise ValueError(f"{resource} is already registered")
        source = find_source(pool, bind)
        source.resource, source.client = resource, self
        self._registry.sources[resource] = source

    def join(self, resource: str) -> Any:
        """Is `Transaction.join(resource)` of the current transaction. With asyncio, await the result."""
        scope, source = current_scope(), self._registry.sources.get(resource)
        if scope is None or scope.owner.options.registry is not self._registry:
            raise RuntimeError("the client has no transaction here: call join within `with client.transaction()`")
        joining = scope.owner.join_registered(resource)
        return joining if (source or scope).asynchronous else run_blocking(joining)

    def transaction(
        self,
        *resources: str,
        timeout: float = 30.0,
        label: str = "",
        isolation: Isolation | None = None,
        global_isolation: GlobalIsolation | None = None,
        read_only: bool = False,
        separate: bool = False,
        idempotency_key: str | None = None,
        idempotency_body: bytes | str = b"",
    ) -> Transaction:
        """Returns a transaction over the databases that the coordinator knows by these names, for a `with` or
        `async with` block.

        If it is not committed within the timeout, in seconds, its statements are cancelled and it ends as Aborted. The
        label is for operators. `isolation` applies to each database alone, and defaults to each connection's level.

        With `global_isolation="read committed"`, a lock at one database guards data at the others: after a statement
        has seen a transaction's changes, or has got its lock, later statements see all of that transaction. A database
        that does not catch up ends the transaction with SQLSTATE 40001. "none" turns the client's default off.

        With "repeatable read", "strict" or "serializable", the block starts on consistent snapshots of the named
        databases, and takes a connection from each of their registered pools. It cannot use other databases or call
        services. "strict" snapshots show one moment. Committed "serializable" transactions behave as if they had run
        one after the other. A conflict has SQLSTATE 40001, so use `run`. With `read_only`, which needs one of these
        levels, the transaction cannot write and has no conflicts. See docs/guides/isolation.md.

        A block within another one joins that transaction, unless it is `separate`. The outermost
        block's timeout, label and retries apply. An error that leaves the inner block makes the transaction fail.

        With an `idempotency_key` of at most 255 bytes, the transaction commits at most once while the coordinator
        retains outcomes, 24 hours by default. If the key has committed, the block does not run, and entering it raises
        AlreadyCommitted. `idempotency_body` identifies the request: the same key with another body is Refused. The
        coordinator always decides such a transaction. An inner block can only repeat the outermost block's key.
        """
        if global_isolation is None and self._joins_outer(separate):
            global_isolation = "none"  # The outermost block may have turned the client's default off.
        level = self._choose_level(global_isolation)
        options = Options(isolation, level, self._plain_commit, self._registry, separate, read_only)
        request = BeginRequest(resources, timeout, label, create_key(idempotency_key, idempotency_body))
        return Transaction(self._service, request, options)

    def run(
        self,
        work: Callable[[Transaction], T],
        *resources: str,
        retries: int = 3,
        timeout: float = 30.0,
        label: str = "",
        isolation: Isolation | None = None,
        global_isolation: GlobalIsolation | None = None,
        read_only: bool = False,
        separate: bool = False,
        idempotency_key: str | None = None,
        idempotency_body: bytes | str = b"",
    ) -> T:
        """Calls `work` within a transaction, and returns its result when that is committed.

        After an error for which `gavel.retryable` is true it pauses, and calls `work` again in a new transaction, up to
        `retries` times. The timeout is that of each attempt. The other options are those of `transaction`. With
        retries, `join` refuses a connection or session that has uncommitted changes. Results are not stored, so a
        committed idempotency key raises AlreadyCommitted here too.
        """
        if inspect.isgeneratorfunction(work) or inspect.isasyncgenfunction(work):
            raise TypeError("a generator would run after the transaction: pass a function that returns a list")
        retries = 0 if self._joins_outer(separate) else retries

        def attempt() -> T:
            with self.transaction(
                *resources, timeout=timeout, label=label, isolation=isolation, global_isolation=global_isolation,
                read_only=read_only, separate=separate, idempotency_key=idempotency_key,
                idempotency_body=idempotency_body,
            ) as tx:  # fmt: skip
                with tx._require_blocking().attempt(has_retries=retries > 0):
                    result = work(tx)
                if inspect.iscoroutine(result):
                    result.close()
                    raise TypeError("run cannot await the work: write `await client.run_async(…)`")
                return result

        return retry(attempt, retries)

    async def run_async(
        self,
        work: Callable[[AsyncTransaction], Awaitable[T]],
        *resources: str,
        retries: int = 3,
        timeout: float = 30.0,
        label: str = "",
        isolation: Isolation | None = None,
        global_isolation: GlobalIsolation | None = None,
        read_only: bool = False,
        separate: bool = False,
        idempotency_key: str | None = None,
        idempotency_body: bytes | str = b"",
    ) -> T:
        """Is `run` for a coroutine function."""
        retries = 0 if self._joins_outer(separate) else retries

        async def attempt() -> T:
            async with self.transaction(
                *resources, timeout=timeout, label=label, isolation=isolation, global_isolation=global_isolation,
                read_only=read_only, separate=separate, idempotency_key=idempotency_key,
                idempotency_body=idempotency_body,
            ) as tx:  # fmt: skip
                with tx._committer.attempt(has_retries=retries > 0):
                    return await work(tx)

        return await retry_async(attempt, retries)

    def lock(self, name: str, *, ttl: float = 15.0, wait: float = 0.0, label: str = "") -> Lock:
        """Returns a named lock, for a `with` or `async with` block around transactions.

        The block raises LockHeld if another holder keeps the lock for `wait` seconds. `ttl` is how long the next holder
        must wait if this process dies, from 1 to 3600 seconds; it must be longer than a failover of the coordinator.
        The label is for operators.
        """
        coordinators, connect_timeout = self._coordinators, self._service.connect_timeout
        if self._registry.is_test_mode:
            return LocalLock(coordinators, name, self._registry.local_locks.setdefault(name, threading.Lock()), wait)
        return Lock(coordinators, name, ttl=ttl, wait=wait, label=label, connect_timeout=connect_timeout)

    def execute(
        self,
        *statements: Statement,
        key: str | None = None,
        timeout: float = 30.0,
        label: str = "",
        global_isolation: GlobalIsolation | None = None,
        group: bool = False,
    ) -> Executed:
        """Has the coordinator run statements as one transaction, in one call, and returns when it is committed.

        The operator must have allowed that: see --execute. A key makes the transaction happen once: a call that is
        repeated with its key within 24 hours does not run again, even from another process. By default each call has a
        new key, with which it is repeated after a lost answer.

        With `group` it may share a transaction with concurrent calls, which is much faster under load. Its statements
        may then run several times, and a repetition of its key needs `group` too. See docs/guides/groups.md.

        It has no global isolation. If the client has a default level, pass `global_isolation="none"`. "read committed"
        needs that only for several databases.

        Raises Refused if the call has changed nothing, Aborted, InDoubt or Heuristic.
        """
        if self._registry.is_test_mode:
            raise Refused("execute would change the coordinator's databases, so the test mode refuses it")
        if self._joins_outer(separate=False):
            raise Refused("execute cannot join a transaction: call it within gavel.detached()", reason="NOT_JOINED")
        level = self._choose_level(global_isolation)
        if level in SNAPSHOT_LEVELS or (level != "none" and len({s.resource for s in statements}) > 1):
            raise ValueError('execute has no global_isolation: use transaction, or pass global_isolation="none"')
        return self._service.execute(statements, key, timeout, label, group)

    def wait(self, id: str, *, patience: float | None = None) -> None:
        """Returns when a transaction is known to be committed.

        Raises Aborted or Heuristic if it ended so, and InDoubt if the time is over.
        """
        self._service.wait(id, patience)

    def _joins_outer(self, separate: bool) -> bool:
        return not separate and current_scope() is not None

    def _choose_level(self, level: GlobalIsolation | None) -> GlobalIsolation:
        return self._global_isolation if level is None else validate_level(level)


def connect(
    pools: Mapping[str, object] | None = None,
    *,
    url: str | Sequence[str] | None = None,
    tls: TLS | None = None,
    token: str | Callable[[], str] | None = None,
    connect_timeout: float = 10.0,
    patience: float = 60.0,
    global_isolation: GlobalIsolation = "none",
    plain_commit: bool = True,
) -> Client:
    """Returns the application's client. It opens no connection, so you can call it at import time.

    Args:
        pools: A pool or engine for each resource name, as for `Client.register`. You can also register them later.
        url: The HTTP address of the coordinator, or those of all of them. Defaults to the variable GAVEL_URL, with
            commas between addresses, and then to http://127.0.0.1:7441. A `user:password@` is ignored.
        tls: A directory with ca.pem, cert.pem and key.pem, from `gavel init certs`, or an SSLContext. With a token,
            ca.pem is enough. Defaults to the variable GAVEL_TLS. Without either, https uses the authorities of the
            system. The files of a directory are reloaded when they change.
        token: Proves the client's name, instead of a certificate. Defaults to the variable GAVEL_TOKEN. A function
            is called for each request, from any thread, and must return quickly.
        connect_timeout: How long a call waits for a coordinator that serves, in seconds, before it is Refused.
        patience: How long a call asks for the outcome, in seconds, before it raises InDoubt.
        global_isolation: The default of the option of `transaction`.
        plain_commit: A transaction with one database and no lock ends with an ordinary COMMIT, without the coordinator.
            If the reply is lost, it raises InDoubt without an id: the work may be committed, and only your data can
            show whether it is. Strict reads treat it as a local commit. With False, the coordinator decides it too.
    """
    if not isinstance(pools, (Mapping, type(None))):
        raise TypeError('pools must map resource names to pools: write gavel.connect({"bank_a": pool}, url=…)')
    url = url or os.environ.get("GAVEL_URL") or "http://127.0.0.1:7441"
    urls = [u.strip() for u in url.split(",")] if isinstance(url, str) else list(url)
    client = Client.__new__(Client)
    client._global_isolation, client._plain_commit = validate_level(global_isolation), plain_commit
    tls, token = tls or os.environ.get("GAVEL_TLS") or None, token or os.environ.get("GAVEL_TOKEN")
    client._coordinators = Coordinators(urls, tls, token)
    client._service = TransactionService(client._coordinators, connect_timeout, patience)
    client._registry = Registry(find_adapter, TEXTS)
    patch_mysql_drivers()
    for resource, pool in (pools or {}).items():
        client.register(resource, pool)
    return client
