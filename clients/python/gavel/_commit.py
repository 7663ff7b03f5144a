"""The course of one transaction, for blocking code and for asyncio alike."""

from __future__ import annotations

import asyncio
import contextlib
import threading
import time
from collections.abc import Coroutine, Iterator
from typing import Any, NamedTuple

from ._adapter import Adapter
from ._barrier import Barrier
from ._branch import Branch
from ._errors import Committed, Error, InDoubt, is_statement_error, log, sqlstate
from ._find_adapter import find_adapter
from ._lock import held_locks
from ._prefetch import TTL, BeginRequest
from ._responses import parse_seconds, seconds
from ._scope import Scope
from ._service import TransactionService, Vote
from ._statements import Isolation, Statements
from ._tasks import run_interleaved

NOT_OPEN = "the transaction is not open: it has ended, or its block has not begun"

# A hook of a flush may change objects again. SQLAlchemy has the same limit.
_MAX_FLUSHES = 100
# The coordinator's limit, in seconds.
_MAX_TIMEOUT = 86_400


class Options(NamedTuple):
    isolation: Isolation | None
    #: The transaction is read committed across databases.
    is_isolated: bool
    plain_commit: bool


class Committer:
    """begin ─▶ join… ─▶ hooks ─▶ prepare ─▶ commit ─▶ release ─▶ hooks, or from any step before commit to rollback.

    With plain commit, a transaction can begin without the coordinator, and then has no id. It is promoted when a second
    database joins. If it still has no id at the end, it skips the prepare step.
    """

    def __init__(
        self, service: TransactionService, request: BeginRequest, options: Options, asynchronous: bool
    ) -> None:
        self.scope = Scope(service.coordinators, held_locks.get(), asynchronous)
        self.scope.is_isolated, self.scope.connect_timeout = options.is_isolated, service.connect_timeout
        #: Neither commit nor rollback has been called.
        self.active = False
        self.committed = False
        #: All connections are back with the program.
        self.is_released = False
        self.pending: tuple[str, ...] = ()
        self._service = service
        self._request = request
        self._options = options
        self._begun_at = time.monotonic()
        self._statements: dict[str, Statements] = {}
        self._adapters: list[Adapter] = []
        self._unreleased: list[Adapter] = []
        self._barriers: list[Barrier] = []
        self._joined: list[str] = []
        # Resources at which the program prepares the work.
        self._manual: set[str] = set()
        self._enlist_mutex = threading.Lock()
        self._needs_slots = False
        # The transaction that the Commit call is to prefetch.
        self._next_request: BeginRequest | None = None

    async def begin(self) -> None:
        scope, request = self.scope, self._request
        # The coordinator interprets a timeout that is not positive.
        if self._options.plain_commit and len(request.resources) <= 1 and not scope.locks and request.timeout > 0:
            scope.deadline = self._begun_at + min(request.timeout, _MAX_TIMEOUT)
        else:
            await self._begin_at_coordinator(request)
        self.active = True
        scope.enter()

    async def _begin_at_coordinator(self, request: BeginRequest) -> None:
        scope, cache = self.scope, self._service.prefetched
        prefetched = cache.take(request)
        if cache.record_begin(request) or prefetched:
            self._next_request = request
        if prefetched:
            response, start = prefetched.response, prefetched.sent_at
            scope.deadline = min(scope.deadline, time.monotonic() + request.timeout)
        else:
            response = await scope.call(self._service.begin, request, bool(self._statements))
            start = time.monotonic()
        timeout = parse_seconds(response["timeout"]) if "timeout" in response else request.timeout
        scope.deadline = min(scope.deadline, start + timeout)
        self._record_branches(response)
        scope.id = response["transactionId"]

    async def _promote(self, resource: str) -> None:
        """Begins a running transaction at the coordinator."""
        request, elapsed = self._request, time.monotonic() - self._begun_at
        resources = tuple(dict.fromkeys([*request.resources, *self._joined, resource]))
        # With an unchanged timeout, the request can match a prefetched transaction.
        timeout = request.timeout if elapsed < TTL else max(request.timeout - elapsed, TTL)
        begun = list(self._statements)
        await self._begin_at_coordinator(BeginRequest(resources, timeout, request.label))
        self._check_open()
        for branch in self._branches():
            if branch.resource in begun:
                await branch.promote()

    def join(self, resource: str, target: object, bind: object) -> Coroutine[Any, Any, None]:
        """Protects the target at once, and returns the rest of the join."""
        self._check_open()
        if resource in self._joined or resource in self._manual:
            raise ValueError(f"a connection to {resource} has joined already")
        adapter = find_adapter(target, self.scope, bind)
        try:
            adapter.claim(self.scope, resource)
        except BaseException as error:
            self._fail_join(error, resource)
            raise
        self._joined.append(resource)
        if adapter not in self._adapters:
            self._adapters.append(adapter)
            self._unreleased.append(adapter)
        return self._attach(adapter, resource, bind)

    async def _attach(self, adapter: Adapter, resource: str, bind: object) -> None:
        try:
            statements = await self._enlist(resource, can_be_plain=len(self._joined) == 1)
            branch = await adapter.attach(self.scope, resource, bind)
            await branch.begin(statements, self._barriers)
        except BaseException as error:
            self._fail_join(error, resource)
            raise

    async def enlist_manual(self, resource: str, *, preparing: bool = False) -> Statements:
        """Returns the statements of a branch that the program runs itself."""
        if self.scope.locks:
            raise RuntimeError("only connections that join check the token of a lock: use tx.join")
        if self.scope.is_isolated:
            raise RuntimeError('global_isolation must see every statement: use tx.join, or global_isolation="none"')
        statements = await self._enlist(resource, can_be_plain=False)
        self._manual.add(resource)
        if preparing:
            await self._await_slots([resource])
        return statements

    async def submit(self, resource: str, statement: str) -> None:
        """Runs a statement in the branch of a connection that has joined."""
        self._check_open()
        for branch in self._branches():
            if branch.resource == resource:
                await branch.driver.submit(statement)
                return
        raise ValueError(f"no connection to {resource} has joined: call tx.join first")

    @contextlib.contextmanager
    def attempt(self, *, has_retries: bool) -> Iterator[None]:
        """Encloses the work of `Client.run`. Work that has committed must not look as if it could be repeated."""
        self.scope.has_retries = has_retries
        try:
            yield
        except Exception as error:
            if not self.committed or isinstance(error, Committed):
                raise
            raise Committed(
                f"{self.scope} is committed, but its function has failed afterwards: {error!r}; do not "
                "repeat the work",
                id=self.scope.id, reason="HOOK_FAILED",
            ) from error  # fmt: skip

    def close(self) -> None:
        """Must come before `commit` or `rollback`."""
        if not self.active:
            raise RuntimeError(NOT_OPEN)
        self.active = False

    async def commit(self) -> None:
        votes: list[Vote] = []
        try:
            await self._prepare(votes)
        except BaseException:
            # Only this process could ask for the commit, and it does not.
            await self.rollback("a branch could not be prepared", votes)
            raise
        try:
            try:
                await (self._commit_at_coordinator(votes) if self.scope.id else self._commit_plainly())
                self.committed = True
            finally:
                await self.release()
            await self._run_hooks_after()
        except Error:
            raise
        except BaseException as error:  # A lost connection or a signal handler's error must not look like a rollback.
            if isinstance(error, Exception):
                raise self._interrupted_outcome(error) from error
            raise error from self._interrupted_outcome(error)

    async def _commit_at_coordinator(self, votes: list[Vote]) -> None:
        votes = votes + self._idle_votes()
        self.pending = await self.scope.call(self._service.commit, self.scope.id, votes, self._next_request)

    async def _commit_plainly(self) -> None:
        if not self._joined:
            return
        (branch,) = self._branches()
        try:
            await branch.commit()
        except Error:
            await self.rollback("the transaction failed before its commit")
            raise
        except Exception as error:
            if is_statement_error(error):
                raise self.scope.fail_commit(error, branch.resource) from error
            raise

    def _interrupted_outcome(self, error: BaseException) -> Error:
        scope = self.scope
        if self.committed:
            message = f"{scope} is committed, but was interrupted afterwards: {error!r}; do not repeat the work"
            return Committed(message, id=scope.id, reason="HOOK_FAILED")
        advice = "" if scope.id else "; a plain commit leaves no record, so check the data"
        return InDoubt(
            f"the commit of {scope} was interrupted, and it may have committed: {error!r}{advice}", id=scope.id
        )

    async def rollback(self, reason: str, votes: list[Vote] | None = None) -> None:
        """Raises Heuristic if something may remain."""
        scope = self.scope
        scope.fail(reason, reason="ROLLED_BACK_BY_CLIENT")
        await self.release()
        if scope.id:
            writers = {known.number for known in self._statements.values() if not known.read_only}
            outcome = await scope.call(self._service.rollback, scope.id, reason, votes or [], writers)
            scope.hazard = outcome or scope.hazard
        if scope.hazard is not None:
            raise scope.error()

    async def _prepare(self, votes: list[Vote]) -> None:
        scope, resource = self.scope, ""
        try:
            scope.check()
            await self._run_hooks_before()
            scope.open = False
            branches = self._branches()
            if self._enlist_mutex.locked() or len(branches) != len(self._joined):
                raise scope.fail("a join was still running at the end of the block")
            for branch in branches:
                branch.check_finished()
            await self._await_slots(self._joined)
            for branch in branches:
                resource = branch.resource
                await branch.finish_work()
        except Exception as error:
            raise scope.fail_commit(error, resource)  # noqa: B904 (it has its cause)
        if scope.id:
            await self._collect_votes(branches, votes)

    async def _collect_votes(self, branches: list[Branch], votes: list[Vote]) -> None:
        """Prepares the branches in parallel. It waits for all of them, because a rollback needs their evidence too."""
        scope, working = self.scope, seconds(time.monotonic() - self._begun_at)
        errors: list[tuple[BaseException, str]] = []

        async def collect(branch: Branch) -> None:
            try:
                vote = await branch.prepare(should_pause=not scope.asynchronous and branch is not branches[-1])
                votes.append({**vote, "working": working})
            except BaseException as error:
                errors.append((error, branch.resource))
                if not sqlstate(error):  # After an interrupt, the watchdog cancels the branches that wait.
                    scope.fail(repr(error), resource=branch.resource, cause=error)

        if scope.asynchronous:
            await asyncio.gather(*map(collect, branches))
        else:
            run_interleaved([collect(branch) for branch in branches])
        if errors:
            # KeyboardInterrupt and cancellation take precedence.
            error, resource = min(errors, key=lambda entry: isinstance(entry[0], Exception))
            raise scope.fail_commit(error, resource) if isinstance(error, Exception) else error

    async def _run_hooks_before(self) -> None:
        for adapter in self._adapters:
            await adapter.before_commit()
        for _ in range(_MAX_FLUSHES):
            if not any([await adapter.flush() for adapter in self._adapters]):
                break
        else:
            raise self.scope.fail(f"hooks still change objects after {_MAX_FLUSHES} flushes")
        for adapter in self._adapters:
            await adapter.before_prepare()

    async def _run_hooks_after(self) -> None:
        errors = []
        for adapter in self._adapters:
            try:
                await adapter.after_commit()
            except Exception as error:
                errors.append(error)
        for later in errors[1:]:
            log.error("another hook has failed after the commit of %s", self.scope, exc_info=later)
        if errors:
            raise Committed(
                f"{self.scope} is committed, but a hook has failed afterwards: {errors[0]!r}; do not "
                "repeat the work",
                id=self.scope.id, reason="HOOK_FAILED",
            ) from errors[0]  # fmt: skip

    async def release(self) -> None:
        """Gives all connections back. After an interrupt, another call continues with the remaining connections."""
        self.scope.open = False
        self.scope.leave()
        try:
            await self._release_all()
        except BaseException:
            await self._release_all()
            raise

    async def _release_all(self) -> None:
        for branch in reversed(self._branches()):
            await branch.end(self.committed)
        while self._unreleased:
            await self._release_adapter(self._unreleased.pop())
        self.is_released = True

    async def _release_adapter(self, adapter: Adapter) -> None:
        try:
            await adapter.release(self.committed)
        except Exception:
            # The branch has ended at the database, so this is only about the state of the library.
            log.exception("a library could not be reset after %s", self.scope)

    def _fail_join(self, error: BaseException, resource: str) -> None:
        """Makes the transaction fail with the error of a join, which the program might ignore."""
        had_failed = self.scope.has_failed()
        failure = self.scope.fail(f"the join has failed: {error!r}", resource=resource, cause=error)
        if isinstance(error, Exception) and (had_failed or failure.reason == "LOCK_LOST"):
            raise failure from failure.__cause__ or error

    def _check_open(self) -> None:
        if not self.scope.open:
            raise RuntimeError(NOT_OPEN)
        self.scope.check()

    def _branches(self) -> list[Branch]:
        return [claim for claim in self.scope.claims.values() if isinstance(claim, Branch)]

    async def _enlist(self, resource: str, *, can_be_plain: bool) -> Statements:
        scope = self.scope
        if scope.id and resource in self._statements:
            return self._statements[resource]
        self._check_open()
        await scope.acquire(self._enlist_mutex)  # Concurrent joins must not promote the transaction twice.
        try:
            if not scope.id and can_be_plain:
                self._statements[resource] = Statements(scope, {}, self._options.isolation)
            elif not scope.id:
                await self._promote(resource)
            if resource not in self._statements:
                await self._call_enlist({"resources": [resource]})
        finally:
            self._enlist_mutex.release()
        return self._statements[resource]

    async def _await_slots(self, resources: list[str]) -> None:
        """Waits until the servers can hold the prepared branches, if the coordinator wants to be asked."""
        writing = [name for name, known in self._statements.items() if name in resources and not known.read_only]
        if self._needs_slots and writing:
            await self._call_enlist({"resources": writing, "preparing": True})

    async def _call_enlist(self, request: dict[str, Any]) -> None:
        self._record_branches(await self.scope.call(self._service.enlist, self.scope.id, request))

    def _record_branches(self, response: dict[str, Any]) -> None:
        for branch in response.get("branches", ()):
            known = self._statements.get(branch["resource"])
            if known is None:
                self._statements[branch["resource"]] = Statements(self.scope, branch, self._options.isolation)
            elif not known.number:
                known.assign(branch)
        self._needs_slots = self._needs_slots or bool(response.get("ask"))

    def _idle_votes(self) -> list[Vote]:
        """Returns the votes of branches without work. The coordinator checks whether manual branches are prepared."""
        return [
            {"branch": known.number, "vote": "VOTE_READ_ONLY"}
            for resource, known in self._statements.items()
            if resource not in self._joined and (known.read_only or resource not in self._manual)
        ]
