"""One transaction over several databases, as a `with` or `async with` block."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Coroutine, Iterable, Mapping
from types import TracebackType
from typing import Any, TypeVar, overload

from .._branch.branch import STRAY_COMMIT
from .._branch.texts import ManualStatements
from .._errors import Aborted, log, warn_once
from .._scope import NOT_OPEN, current_scope
from .._tasks import run_blocking, run_to_end
from .._transport.prefetch import BeginRequest
from .._transport.service import TransactionService
from .commit import Committer
from .nesting import InnerBlock, find_outer, refuse_discarded_context
from .options import Options
from .retries import mark_conflict
from .snapshots import SnapshotCommitter

C = TypeVar("C")

# The default of `join`. None stays a mistake.
_REGISTERED: Any = object()


class Transaction:
    """A transaction that `Client.transaction` returned. Use it once, in a `with` or `async with` block.

    The block commits at its end, and rolls back if it raises. If the process ends within the block, the databases roll
    back what is not prepared, and the coordinator rolls back what is, at the timeout of the transaction.
    """

    #: After the commit: resources that will commit their part when they can, because they were not reachable.
    pending: tuple[str, ...]

    def __init__(self, service: TransactionService, request: BeginRequest, options: Options) -> None:
        self._service = service
        self._request = request
        self._options = options.validate()
        self._committer: Committer | None = None
        self._inner: InnerBlock | None = None
        # The transaction has rolled back, and stays in the context until its block ends.
        self._awaits_exit = False
        self.pending = ()

    @property
    def id(self) -> str:
        """The id, once the block has begun. With plain commit, it is "" until the transaction needs the coordinator."""
        return self._committer.scope.id if self._committer else ""

    def __enter__(self) -> Transaction:
        run_blocking(self._enter_block(asynchronous=False))
        return self

    def __del__(self) -> None:
        # A signal handler can raise just before or after the block, and so skip __exit__. Later blocks of the thread
        # must not join a transaction that nothing will commit.
        committer = vars(self).get("_committer")
        if not committer or self._inner or committer.scope.asynchronous:
            return
        if committer.active:
            committer.scope.fail("its block was abandoned")
            committer.pool_user.has_left = True
        if committer.active or self._awaits_exit:
            committer.scope.leave()

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self._inner:
            if error is not None:
                self._inner.end(error)
            else:
                self.commit()
            return
        try:
            committer = self._require_blocking()
            if error is not None:
                mark_conflict(error, committer.scope)
            if not committer.active:
                committer.scope.leave()  # Another thread may have ended the transaction.
                self._awaits_exit = False
                return
            if current_scope() is None:
                warn_once(
                    "a block has ended in another context than it began in, so inner blocks and statements without "
                    "tx.join may have committed separately: open the block in the thread or task that does the work"
                )
            if error is None:
                self.commit()
            else:
                committer.close()
                run_blocking(_roll_back_after(committer, error))
        finally:
            # A signal handler can raise at any point, also between the steps above.
            if self._committer and not self._committer.is_released:
                self._committer.active = False
                self._committer.scope.fail("the end of its block was interrupted")
                run_blocking(self._committer.release())
            if self._committer:
                run_blocking(self._committer.return_leases())

    async def __aenter__(self) -> AsyncTransaction:
        self._async = AsyncTransaction(await self._enter_block(asynchronous=True), self._inner)
        return self._async

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._async._exit_block(error)
        self.pending = self._async.pending

    @overload
    def join(self, resource: str, connection: C, *, bind: object = None) -> C: ...
    @overload
    def join(self, resource: str) -> Any: ...
    def join(self, resource: str, connection: Any = _REGISTERED, *, bind: object = None) -> Any:
        """Makes the work on a connection a part of the transaction, and returns the connection.

        Without a connection, it takes one from the registered pool until the transaction ends. Further calls return
        the same connection.

        It takes a connection of psycopg 3, psycopg2 or SQLAlchemy, or a session of SQLAlchemy. A session with several
        binds joins once for each database, with its engine or one of its mapped classes as `bind`. Work that the
        connection has not committed before belongs to the transaction too. After the block the connection can be used
        as before.

        It also takes a connection of PyMySQL or mysqlclient, which must have no open transaction.

        Raises TypeError or ValueError, with advice, for an object that cannot join.
        """
        if connection is _REGISTERED:
            return run_blocking(self._require_blocking().join_registered(resource))
        run_blocking(self._require_blocking().join(resource, connection, bind))
        return connection

    def publish(
        self,
        resource: str,
        topic: str,
        payload: bytes | str,
        *,
        key: str = "",
        headers: Mapping[str, str] | None = None,
    ) -> None:
        """Writes a message into the outbox of a resource that has joined. It is sent if the transaction commits.

        Messages of a topic with the same key arrive in the order of their commits. Text is sent as UTF-8. Raises
        ValueError for a message that cannot be sent, such as one with a payload of more than 1,000,000 bytes.
        """
        statement = self._options.registry.texts.insert_message(topic, payload, key, headers)
        run_blocking(self._require_blocking().submit(resource, statement))

    def name(self, resource: str) -> str:
        """Returns the name for PREPARE TRANSACTION at a resource. The transaction then commits only if it is used."""
        return run_blocking(self._require_blocking().enlist_manual(resource)).name

    def begin_statements(self, resource: str) -> list[str]:
        """Returns statements to run after BEGIN on a connection that cannot join, one at a time, without parameters.

        They set the isolation level and the timeout, and make a COMMIT fail. Roll the connection back after an error.
        """
        statements = run_blocking(_enlist_manual(self._require_blocking(), resource))
        return statements.begin_manually()

    def prepare_statements(self, resource: str) -> list[str]:
        """Returns the statements that prepare the work on such a connection. Run them at the end of the block."""
        return run_blocking(_enlist_manual(self._require_blocking(), resource, preparing=True)).prepare_manually()

    def commit(self) -> None:
        """Prepares the work of all connections that have joined, and commits. The end of the block does the same.

        Raises Aborted, InDoubt or Heuristic if the transaction is not committed, and Committed if a hook fails after.
        In an inner block it commits nothing, because the outermost block decides.
        """
        if self._inner:
            run_blocking(self._inner.complete(asynchronous=False))
            return
        committer = self._require_blocking()
        committer.close()
        try:
            run_blocking(committer.commit())
        finally:
            self.pending = committer.pending

    def rollback(self, reason: str = "") -> None:
        """Rolls back the work of all connections that have joined. The rest of the block is no part of it.

        Further work on the registered pools is refused until the block ends. In an inner block it makes
        the whole transaction fail.
        """
        if self._inner:
            self._inner.roll_back(reason)
            return
        committer = self._require_blocking()
        committer.close()
        self._awaits_exit = current_scope() is committer.scope
        run_blocking(committer.rollback(reason or "the client rolled back"))
        if self._awaits_exit:
            committer.scope.refuse_rest_of_block()

    def _name_candidates(self, resources: Iterable[str]) -> Transaction:
        """Names the databases that a framework's transaction may use, if its level must know them in advance."""
        if self._options.has_snapshots:
            self._request = self._request._replace(resources=tuple(dict.fromkeys(resources)))
        return self

    async def _enter_block(self, *, asynchronous: bool) -> Committer:
        if self._committer:
            raise RuntimeError("a transaction can be used once: call transaction() for each")
        if outer := find_outer(self._options):
            outer.require_mode(asynchronous)
            outer.request.check_inner_key(self._request.key)
            self._committer, self._inner = outer, InnerBlock(outer)
            return outer
        refuse_discarded_context(self._options)
        if self._options.read_only and not self._options.has_snapshots:
            raise ValueError('read_only needs global_isolation "repeatable read", "strict" or "serializable"')
        create = SnapshotCommitter if self._options.has_snapshots else Committer
        committer = create(self._service, self._request, self._options, asynchronous)
        try:
            await committer.begin()
            self._committer = committer
        except BaseException:
            committer.scope.leave()
            raise
        return committer

    def _require_blocking(self) -> Committer:
        if self._committer is None:
            raise RuntimeError(NOT_OPEN)
        if self._committer.scope.asynchronous:
            raise RuntimeError("use the object that `async with … as tx` yields")
        return self._committer


class AsyncTransaction:
    """What `async with` yields. Its methods are those of Transaction, and must be awaited.

    If the task is cancelled, the transaction rolls back, unless the coordinator has been asked to commit. In both cases
    the end of the block waits for the outcome before it passes the cancellation on. `committed` tells the outcome then,
    and InDoubt or Heuristic is the `__cause__` of the CancelledError.
    """

    def __init__(self, committer: Committer, inner: InnerBlock | None = None) -> None:
        self._inner = inner
        self._committer = committer
        # Calls that must have ended before the commit.
        self._calls: list[Coroutine[Any, Any, Any]] = []

    @property
    def id(self) -> str:
        """Is `Transaction.id`."""
        return self._committer.scope.id

    @property
    def pending(self) -> tuple[str, ...]:
        """After the commit: resources that will commit their part when they can."""
        return self._committer.pending

    @property
    def committed(self) -> bool:
        """Whether the transaction is known to be committed."""
        return self._committer.scope.committed

    @overload
    def join(self, resource: str, connection: C, *, bind: object = None) -> Coroutine[Any, Any, C]: ...
    @overload
    def join(self, resource: str) -> Coroutine[Any, Any, Any]: ...
    def join(self, resource: str, connection: Any = _REGISTERED, *, bind: object = None) -> Coroutine[Any, Any, Any]:
        """Is `Transaction.join` for the asyncio connections of psycopg 3, asyncpg and SQLAlchemy, and AsyncSession."""
        if connection is _REGISTERED:
            return self._track_call(self._committer.join_registered(resource))
        attach = self._track_call(self._committer.join(resource, connection, bind))

        async def join() -> Any:
            await attach
            return connection

        return join()

    def publish(
        self,
        resource: str,
        topic: str,
        payload: bytes | str,
        *,
        key: str = "",
        headers: Mapping[str, str] | None = None,
    ) -> Coroutine[Any, Any, None]:
        """Is `Transaction.publish`."""
        statement = self._committer.options.registry.texts.insert_message(topic, payload, key, headers)
        return self._track_call(self._committer.submit(resource, statement))

    async def name(self, resource: str) -> str:
        """Is `Transaction.name`."""
        return (await self._committer.enlist_manual(resource)).name

    async def begin_statements(self, resource: str) -> list[str]:
        """Is `Transaction.begin_statements`."""
        statements = await _enlist_manual(self._committer, resource)
        return statements.begin_manually()

    async def prepare_statements(self, resource: str) -> list[str]:
        """Is `Transaction.prepare_statements`."""
        return (await _enlist_manual(self._committer, resource, preparing=True)).prepare_manually()

    async def commit(self) -> None:
        """Is `Transaction.commit`."""
        if any(inspect.getcoroutinestate(call) != inspect.CORO_CLOSED for call in self._calls):
            self._committer.scope.fail("a call was not awaited: write `await tx.join(…)` and `await tx.publish(…)`")
        if self._inner:
            await self._inner.complete(asynchronous=True)
            return
        self._committer.close()
        await self._await_ending(self._committer.commit())

    def rollback(self, reason: str = "") -> Coroutine[Any, Any, None]:
        """Is `Transaction.rollback`. The transaction cannot commit after the call, even if that is not awaited."""
        reason = reason or "the client rolled back"
        if self._committer.active:
            self._committer.scope.fail(reason, reason="ROLLED_BACK_BY_CLIENT")

        async def rollback() -> None:
            if self._inner:
                self._inner.roll_back(reason)
                return
            is_in_block = current_scope() is self._committer.scope
            self._committer.close()
            await self._await_ending(self._committer.rollback(reason))
            if is_in_block:
                self._committer.scope.refuse_rest_of_block()

        return rollback()

    def _track_call(self, call: Coroutine[Any, Any, None]) -> Coroutine[Any, Any, None]:
        self._calls.append(call)
        return call

    async def _exit_block(self, error: BaseException | None) -> None:
        committer = self._committer
        if error is not None and not self._inner:
            mark_conflict(error, committer.scope)
        if self._inner and error is not None:
            self._inner.end(error)
        elif not (committer.active or self._inner):
            committer.scope.leave()
        elif error is None:
            await self.commit()
        else:
            committer.close()
            await self._await_ending(_roll_back_after(committer, error))

    async def _await_ending(self, ending: Coroutine[Any, Any, None]) -> None:
        scope = self._committer.scope
        try:
            await run_to_end(ending, lambda: scope.fail("its task was cancelled", reason="ROLLED_BACK_BY_CLIENT"))
        except asyncio.CancelledError:
            if self.committed:
                log.warning("%s is committed although its task was cancelled", scope)
            raise
        finally:
            scope.leave()  # The ending has run in a copy of this context.


async def _enlist_manual(committer: Committer, resource: str, *, preparing: bool = False) -> ManualStatements:
    enlistment = await committer.enlist_manual(resource, preparing=preparing)
    return committer.options.registry.texts.create_statements(committer.scope, enlistment)


async def _roll_back_after(committer: Committer, error: BaseException) -> None:
    """Rolls back after an error of the block."""
    scope = committer.scope
    # A statement that the guard did not see has only the server's error.
    is_stray = committer.options.registry.texts.is_stray_commit(error)
    if is_stray:
        scope.fail(STRAY_COMMIT, cause=error)
    cancelled = scope.has_caused(error)
    # The error of an HTTP library would hide that the called service had a conflict.
    can_retry_call = (
        committer.has_calls and isinstance(error, Exception) and scope.has_failed() and scope.error().retryable
    )
    await committer.rollback(f"the block raised {type(error).__name__}", error=error)
    if isinstance(error, Aborted):
        raise committer.add_native_class(error) from error.__cause__
    if cancelled or is_stray or can_retry_call:
        failure = scope.error()
        raise (committer.add_native_class(failure) if isinstance(failure, Aborted) else failure) from error
