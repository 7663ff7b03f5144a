"""The course of one transaction, for blocking code and for asyncio alike."""

from __future__ import annotations

import asyncio
import contextlib
import threading
import time
from collections.abc import Coroutine, Iterator
from contextvars import ContextVar
from functools import partial
from typing import Any

from .._branch.barrier import Barrier
from .._branch.branch import NO_COORDINATOR, Branch, fail_without_name
from .._branch.enlistment import Enlistment
from .._branch.helpers import get_flow
from .._errors import Aborted, Committed, Error, Heuristic, Refused, is_statement_error, log, sqlstate
from .._scope import NOT_OPEN, Scope, State, detached
from .._tasks import bind_context, run_in_thread, run_interleaved
from .._transport.prefetch import TTL, BeginRequest, Prefetched
from .._transport.responses import parse_seconds, seconds
from .._transport.service import TransactionService, Vote
from .adapter import Adapter
from .attached import commit_attached
from .lock import held_locks
from .native_errors import combine_errors
from .options import Options
from .outcome import describe_hook_failure, describe_interruption, log_outcome, report_failure
from .pool_gate import PoolUser
from .pool_wait import PoolWait
from .retries import will_retry
from .source import Source, session_sources

# A hook of a flush may change objects again. SQLAlchemy has the same limit.
_MAX_FLUSHES = 100
# The coordinator's limit, in seconds.
MAX_TIMEOUT = 86_400
_NO_GRANT = (
    "it began without XA, but the coordinator cannot grant a delegate the commit (it may run with --classic); "
    "the next attempt uses XA"
)

# The last attempt has failed because its branch had no name, so the retry waits for a coordinator.
_needs_coordinator = ContextVar("gavel_needs_coordinator", default=False)


class Committer:
    """begin ─▶ join… ─▶ hooks ─▶ prepare ─▶ commit ─▶ release ─▶ hooks, or from any step before commit to rollback.

    With plain commit, a transaction can begin without the coordinator, and then has no id. It is promoted when a second
    database joins. If it still has no id at the end, it skips the prepare step.

    A *delegate* is a branch that is not prepared. At MySQL it is chosen at the join, and at PostgreSQL just before the
    prepare step. With an id, the commit step then starts with the coordinator's grant and the delegate's marker. The
    COMMIT of that marker decides the transaction.
    """

    # The only branch needs a name, so only its reservation can promote the transaction.
    _needs_reservation = False
    # The response that has begun the reservation, and when the reservation expires.
    _reservation: tuple[dict[str, Any], float] | None = None
    _delegate: Branch | None = None

    def __init__(
        self,
        service: TransactionService,
        request: BeginRequest,
        options: Options,
        asynchronous: bool,
        adopted: Scope | None = None,
    ) -> None:
        """With the scope of an ordinary transaction as `adopted`, it needs no `begin`."""
        self.scope = adopted or Scope(service.coordinators, held_locks.get(), asynchronous)
        self.scope.is_isolated = options.global_isolation == "read committed"
        self.scope.connect_timeout = service.connect_timeout
        self.scope.committer = self
        self.scope.helpers = set()
        if options.registry.is_test_mode and not adopted:
            self.scope.is_test_mode, self.scope.is_isolated, self.scope.locks = True, False, ()
        #: The objects that have joined, by resource.
        self.handles: dict[str, Any] = {}
        #: The votes of called services, by branch.
        self.remote_votes: dict[int, Vote] = {}
        self.has_calls = False
        #: Neither commit nor rollback has been called.
        self.active = False
        #: All connections are back with the program.
        self.is_released = False
        self.pending: tuple[str, ...] = ()
        self._service = service
        self.request = request
        self.options = options
        self.pool_user = PoolUser(options.registry.get_pool_gate())
        self._begun_at = time.monotonic()
        self._enlistments: dict[str, Enlistment] = {}
        self.adapters: list[Adapter] = []
        self._unreleased: list[Adapter] = []
        self._barriers: list[Barrier] = []
        self._joined: dict[str, Adapter] = {}
        # What the transaction has taken from registered pools, by session factory or else by source.
        self._leases: dict[object, tuple[Source, Any]] = {}
        self._join_mutexes: dict[object, threading.Lock] = {}
        #: Resources at which the program prepares the work.
        self.manual_resources: set[str] = set()
        self._enlist_mutex = threading.Lock()
        self._needs_slots = False
        # The fields of EnlistBranch that name a called service's part.
        self._part_fields: dict[str, str] = {}
        # The transaction that the Commit call is to prefetch.
        self._next_request: BeginRequest | None = None
        self._is_logged = False
        if adopted:
            adopted.is_ordinary, adopted.deadline, self.active = False, self._begun_at + MAX_TIMEOUT, adopted.open

    async def begin(self) -> None:
        scope, request = self.scope, self.request
        # The coordinator interprets a timeout that is not positive.
        needs_coordinator = len(request.resources) > 1 or scope.locks or request.key or not request.timeout > 0
        if scope.is_test_mode:
            if request.key:
                request.key.check_unused(self.options.registry.local_keys)
            scope.deadline = self._begun_at + (request.timeout if request.timeout > 0 else MAX_TIMEOUT)
        elif self.options.plain_commit and not needs_coordinator:
            scope.deadline = self._begun_at + min(request.timeout, MAX_TIMEOUT)
        else:
            await self._begin_at_coordinator(request)
        self.active, scope.flow = True, get_flow(scope)
        self.pool_user.record_outers(scope.asynchronous)
        scope.enter()
        # The outer transaction of a separate one may be in another thread.
        self.pool_user.enter(() if self.options.separate else request.resources)

    async def _begin_at_coordinator(self, request: BeginRequest) -> None:
        scope, prefetched = self.scope, self._take_prefetched(request)
        if prefetched:
            response, start = prefetched.response, prefetched.sent_at
            scope.deadline = min(scope.deadline, time.monotonic() + request.timeout)
        else:
            response = await scope.call(self._service.begin, request, bool(self._enlistments), list(self._joined))
            start = time.monotonic()
        timeout = parse_seconds(response["timeout"]) if "timeout" in response else request.timeout
        scope.deadline = min(scope.deadline, start + timeout)
        self._record_branches(response)
        scope.id = response["transactionId"]

    def _take_prefetched(self, request: BeginRequest) -> Prefetched | None:
        cache = self._service.prefetched
        prefetched = cache.take(request)
        if cache.record_begin(request) or prefetched:
            self._next_request = request
        return prefetched

    async def _reserve_name(self, resource: str) -> None:
        """Gets the name of a lone branch if a coordinator is available. The id stays empty until a promotion."""
        scope, request = self.scope, self.request._replace(resources=(resource,))
        await scope.acquire(self._enlist_mutex)
        try:
            if scope.id or scope.is_test_mode:
                return
            self._needs_reservation, start = True, time.monotonic()
            response: dict[str, Any] | None
            if prefetched := self._take_prefetched(request):
                response, start = prefetched.response, prefetched.sent_at
            elif _needs_coordinator.get():
                _needs_coordinator.set(False)
                response, start = await scope.call(self._service.begin, request, False, [resource]), time.monotonic()
            else:
                response = await scope.call(self._service.reserve, request)
            if response:
                self._reservation = response, start + parse_seconds(response.get("timeout", seconds(request.timeout)))
                self._record_branches(response)
        finally:
            self._enlist_mutex.release()

    def _adopt_reservation(self) -> None:
        if self._reservation is None:
            raise fail_without_name(self.scope, "use a second database or call a service")
        (response, expiry), self._reservation = self._reservation, None
        self.scope.id, self.scope.deadline = response["transactionId"], min(self.scope.deadline, expiry)

    def _end_reservation(self) -> None:
        reservation, self._reservation = self._reservation, None
        if reservation:
            end = partial(self._service.end_reservation, reservation[0], self._next_request, self.scope.committed)
            self._service.reservations.end_in_background(bind_context(end))
        elif self.scope.has_failed() and sqlstate(self.scope.error()) == NO_COORDINATOR:
            _needs_coordinator.set(will_retry(self.scope.error()))

    async def _promote_transaction(self, *more: str) -> None:
        """Begins a running transaction at the coordinator."""
        request, elapsed = self.request, self.request.timeout - (self.scope.deadline - time.monotonic())
        resources = tuple(dict.fromkeys([*request.resources, *self._joined, *more]))
        # With an unchanged timeout, the request can match a prefetched transaction.
        timeout = request.timeout if elapsed < TTL else max(request.timeout - elapsed, TTL)
        begun, self.scope.follows_framework = list(self._enlistments), False
        if self._needs_reservation:
            self._adopt_reservation()
        else:
            await self._begin_at_coordinator(BeginRequest(resources, timeout, request.label))
        self._check_open()
        if self._delegate:
            self._check_grant_possible(self._delegate.resource)
        for branch in self._list_branches():
            if branch.resource in begun:
                await branch.promote()

    def _check_grant_possible(self, resource: str) -> None:
        if self._enlistments[resource].may_delegate:
            return
        self._service.xa_resources.add(resource)
        self._service.delegate_resources.discard(resource)
        raise self.scope.fail(_NO_GRANT, resource=resource, sqlstate="40001", retryable=True)

    def require_mode(self, asynchronous: bool) -> None:
        """Raises if blocking code and asyncio code would share the transaction."""
        if asynchronous != self.scope.asynchronous:
            needed = (
                "`async with`, and libraries for asyncio"
                if self.scope.asynchronous
                else "`with`, and blocking libraries"
            )
            raise TypeError(f"a transaction cannot mix blocking code and asyncio: within this one, use {needed}")

    async def begin_call(self) -> None:
        """Must come before a request to another service."""
        scope = self.scope
        if self.has_calls or scope.is_test_mode:
            return
        await scope.acquire(self._enlist_mutex)
        try:
            if not scope.id:
                await self._promote_transaction()
            if scope.is_isolated:
                await scope.call(self._service.announce_calls, scope.id)
            self.has_calls = True
        finally:
            self._enlist_mutex.release()

    async def join_registered(self, resource: str, source: Source | None = None) -> Any:
        """Returns the object that has joined for a resource. The first call takes it from the registered pool."""
        scope, source = self.scope, source or self.options.registry.sources.get(resource)
        scope.check()
        if source is None:
            if resource not in self.handles:
                raise ValueError(
                    f"{resource} has no pool: call client.register({resource!r}, pool), or pass a connection"
                )
            return self.handles[resource]
        self.require_mode(source.asynchronous)
        key = source.factory or source
        mutex = self._join_mutexes.setdefault(key, threading.Lock())
        await scope.acquire(mutex)
        try:
            if resource not in self.handles:
                await self._lease_and_join(source, key)
            await source.before_return(self.handles[resource])
            return self.handles[resource]
        finally:
            mutex.release()

    async def _lease_and_join(self, source: Source, key: object) -> None:
        if key in self._leases:
            _, handle = self._leases.pop(key)
        else:
            try:
                if self._may_hold_rows(source.resource):  # An outage must be known before the wait for the pool.
                    await self._enlist_resource(source.resource, can_be_plain=False)
                # The pool may check the connection with a statement.
                with detached(), self._watch_connect(source.resource):
                    handle = await source.acquire_for(self.scope)
            except BaseException as error:
                self._fail_join(error, source.resource)
                raise
        try:
            self.scope.check()
            await self.join(source.resource, handle, source.bind)
        finally:
            # Another task may end the transaction during the join, and must not return a connection that is in use.
            self._leases[key] = source, handle
            if self.is_released:
                await self.return_leases()

    def _may_hold_rows(self, *ignored: str) -> bool:
        """Reports whether a global transaction may hold rows, apart from the ignored resources."""
        others = {*self._joined, *self.manual_resources}.difference(ignored)
        return not self.scope.is_test_mode and (bool(others) or self.has_calls or self.scope.is_part)

    @contextlib.contextmanager
    def _watch_connect(self, resource: str) -> Iterator[None]:
        """Returns the block in which a library may wait for a connection."""
        try:
            with self.watch_outage(resource):
                yield
        except Exception as error:
            self.scope.database_errors.record_connect_error(resource, error)
            raise

    def watch_outage(self, resource: str) -> contextlib.AbstractContextManager[None]:
        """Returns a block that an outage of the resource ends, if the transaction holds rows elsewhere."""
        # With asyncio, a concurrent join may lock rows during the wait.
        if self.scope.asynchronous or self._may_hold_rows(resource):
            return PoolWait(self.scope, resource, lambda: self._find_outage(resource))
        return contextlib.nullcontext()

    def _find_outage(self, resource: str) -> Refused | None:
        if not self._may_hold_rows(resource):
            return None
        is_enlisted = self.scope.id and resource in self._enlistments
        enlistment = {"transactionId": self.scope.id, **self._part_fields} if is_enlisted else None
        return self._service.find_outage(resource, enlistment)

    async def return_leases(self) -> None:
        """Returns connections to their registered pools. It may be repeated."""
        while self._leases:
            _, (source, handle) = self._leases.popitem()
            try:
                with detached():
                    for branch in self._list_branches() if self.scope.has_refused_work else ():
                        if branch.resource == source.resource:
                            source.discard(branch.driver)
                    await source.release(handle)
            except Exception:
                log.exception("a connection to %s could not be returned to its pool", source.resource)

    def add_native_class(self, error: Aborted) -> Aborted:
        """Returns the error of a rollback with the library's class too."""
        adapter = self._joined.get(error.resource) or next(iter(self.adapters), None)
        native = adapter.native_error(error) if adapter else None
        return error if native is None else combine_errors(error, native)

    def join(self, resource: str, target: object, bind: object) -> Coroutine[Any, Any, None]:
        """Protects the target at once, and returns the rest of the join."""
        self._check_open()
        if resource in self.handles and _is_same(self.handles[resource], target):
            return _do_nothing()
        if resource in self._joined or resource in self.manual_resources:
            raise ValueError(f"a connection to {resource} has joined already")
        adapter = self.options.registry.find_adapter(target, self.scope, bind)
        try:
            adapter.claim(self.scope, resource)
        except BaseException as error:
            self._fail_join(error, resource)
            raise
        self._joined[resource], self.handles[resource] = adapter, target
        self.add_adapter(adapter)
        return self._attach_adapter(adapter, resource, bind)

    async def adopt(self, resource: str, handle: object, adapter: Adapter, source: Source | None = None) -> None:
        """Is the join of an ordinary transaction's connection, even after a failure. `source` takes the handle back."""
        adapter.claim(self.scope, resource)
        self._joined[resource], self.handles[resource] = adapter, handle
        self.add_adapter(adapter)
        if source:
            self._leases[source.factory or source] = source, handle
        self._enlistments[resource] = Enlistment({}, None)
        branch = await adapter.attach(self.scope, resource, None)
        await branch.adopt(self._enlistments[resource])
        if branch.is_delegate:
            self._delegate = branch
        elif branch.needs_name and not self.scope.has_failed():
            await self._begin_branch(branch, self._enlistments[resource])

    def add_adapter(self, adapter: Adapter) -> None:
        """Lets an adapter take part in the end of the transaction, even if it never gets a branch."""
        if adapter not in self.adapters:
            self.adapters.append(adapter)
            self._unreleased.append(adapter)

    async def _attach_adapter(self, adapter: Adapter, resource: str, bind: object) -> None:
        try:
            enlistment = await self._enlist_resource(
                resource, can_be_plain=len(self._joined) == 1 or self.scope.is_test_mode
            )
            with self._watch_connect(resource):
                branch = await adapter.attach(self.scope, resource, bind)
            await self._begin_branch(branch, enlistment)
            await adapter.after_begin()
        except BaseException as error:
            self._fail_join(error, resource)
            raise

    async def _begin_branch(self, branch: Branch, enlistment: Enlistment) -> None:
        scope = self.scope
        if branch.needs_name and not (self._delegate or scope.is_part or scope.is_test_mode):
            self._try_delegate(branch, enlistment)
        if branch.needs_name and not (scope.id or branch.is_delegate):
            await self._reserve_name(branch.resource)
        await branch.begin(enlistment, self._barriers)

    def _try_delegate(self, branch: Branch, enlistment: Enlistment) -> None:
        service, resource = self._service, branch.resource
        can_grant = enlistment.may_delegate if enlistment.number else resource not in service.xa_resources
        if not (can_grant and branch.may_delegate()):
            service.delegate_resources.discard(resource)
        elif not self._delegate:  # Another thread may have joined meanwhile.
            self._delegate, branch.is_delegate = branch, True
            service.delegate_resources.add(resource)

    async def enlist_manual(self, resource: str, *, preparing: bool = False) -> Enlistment:
        """Returns the enlistment of a branch that the program runs itself."""
        if self.scope.is_test_mode:
            raise RuntimeError("the test mode has no coordinator to finish a prepared branch: use tx.join")
        if self.scope.locks:
            raise RuntimeError("only connections that join check the token of a lock: use tx.join")
        if self.scope.is_isolated:
            raise RuntimeError('global_isolation must see every statement: use tx.join, or global_isolation="none"')
        enlistment = await self._enlist_resource(resource, can_be_plain=False)
        if enlistment.description.get("kind") == "mysql":
            raise TypeError(
                f"begin_statements and prepare_statements need PostgreSQL, but {resource} is at MySQL or MariaDB: pass "
                "a connection of PyMySQL or mysqlclient to tx.join"
            )
        self.manual_resources.add(resource)
        if preparing:
            await self._await_slots([resource])
        return enlistment

    async def submit(self, resource: str, statement: str) -> None:
        """Runs a statement in the branch of a connection that has joined."""
        self._check_open()
        if resource in self.options.registry.sources:
            await self.join_registered(resource)
        for branch in self._list_branches():
            if branch.resource == resource:
                await self._joined[resource].before_submit(branch)
                await branch.publish(statement)
                return
        raise ValueError(f"no connection to {resource} has joined: call tx.join first")

    @contextlib.contextmanager
    def attempt(self, *, has_retries: bool) -> Iterator[None]:
        """Encloses the work of `Client.run`. Work that has committed must not look as if it could be repeated."""
        self.scope.has_retries |= has_retries
        try:
            yield
        except Exception as error:
            if not self.scope.committed or isinstance(error, Committed):
                raise
            raise Committed(
                f"{self.scope} is committed, but its function has failed afterwards: {error!r}; do not "
                "repeat the work",
                id=self.scope.id, reason="HOOK_FAILED",
            ) from error  # fmt: skip

    async def complete_inner_block(self, asynchronous: bool) -> None:
        """Runs when an inner block ends without an error."""

    def wait_until_applied(self, patience: float) -> None:
        self._service.wait(self.scope.id, patience, until_applied=True)

    def close(self) -> None:
        """Must come before `commit` or `rollback`."""
        if not self.active:
            raise RuntimeError(NOT_OPEN)
        self.active = False
        self.options.note_branches(len(self._joined) + len(self.manual_resources) + len(self.remote_votes))
        # With asyncio, the rest of the commit runs in another task, which has other scoped sessions.
        self._check_sessions_joined()

    def _check_sessions_joined(self) -> None:
        for reference in session_sources.valuerefs():
            if (source := reference()) and (resource := source.resource) and source.has_unjoined_changes(self.scope):
                self.scope.fail(
                    f"a session has changes, and has not joined: use client.join({resource!r}), or pass it to tx.join"
                )

    async def commit(self) -> None:
        try:
            await self._prepare_and_commit()
        except Aborted as error:
            raise self.add_native_class(error) from error.__cause__

    async def _prepare_and_commit(self) -> None:
        votes: list[Vote] = []
        try:
            await self._prepare(votes)
            if delegate := self._find_decider():
                await self.scope.call(self._insert_marker, delegate, votes)
        except BaseException as error:
            # Only this process could ask for the commit, and it does not.
            await self.rollback("a branch could not be prepared", votes, error=error)
            raise
        try:
            try:
                self.scope.state = State.IN_DOUBT
                await (self._commit_at_coordinator(votes) if self.scope.id else self._commit_plainly())
                self.scope.state = State.COMMITTED
            except Aborted:
                self.scope.state = State.CLOSED
                raise
            except Heuristic:
                self._log_outcome(is_heuristic=True)
                raise
            finally:
                await self.release()
                self._log_outcome()
            await self._run_hooks_after()
        except Error:
            raise
        except BaseException as error:  # A lost connection or a signal handler's error must not look like a rollback.
            if isinstance(error, Exception):
                raise describe_interruption(self.scope, error) from error
            raise error from describe_interruption(self.scope, error)

    def _find_decider(self) -> Branch | None:
        """Returns the delegate if its marker decides the transaction."""
        return self._delegate if self.scope.id and self._delegate and self._delegate.is_delegate else None

    def _insert_marker(self, delegate: Branch, votes: list[Vote]) -> None:
        """Adds the delegate's vote, which is No until its COMMIT is sent."""
        scope, others = self.scope, votes + self._list_other_votes()
        number = self._enlistments[delegate.resource].number
        votes.append({"branch": number, "vote": "VOTE_NO", "reason": "the delegate has not committed"})
        try:
            grant = self._service.request_grant(
                scope.id, others, self.has_calls, attached=list(self._list_attached()), delegate=number,
                deadline=scope.deadline,
            )  # fmt: skip
            delegate.insert_marker(grant)
        except Exception as error:
            raise scope.fail_commit(error, delegate.resource)  # noqa: B904 (it has its cause)

    async def _commit_at_coordinator(self, votes: list[Vote]) -> None:
        delegate = self._find_decider()
        if delegate:
            votes[-1] = await self._commit_marker(delegate, votes)
        try:
            await self._send_votes(votes + self._list_other_votes())
        except Aborted as error:
            if not (delegate and votes[-1]["vote"] == "VOTE_COMMITTED"):
                raise
            raise Heuristic(
                f"{delegate.resource} has committed with its marker, but the coordinator reports: {error}",
                id=self.scope.id, reason="HEURISTIC_OUTCOME", outcome="HEURISTIC_MIXED",
            ) from error  # fmt: skip

    async def _commit_marker(self, delegate: Branch, votes: list[Vote]) -> Vote:
        try:
            return await delegate.commit_marker()
        except BaseException:
            # Without a vote, the other branches would keep their locks until the timeout.
            unknown = {"branch": votes[-1]["branch"], "vote": "VOTE_UNKNOWN"}
            known = [*votes[:-1], unknown, *self._list_other_votes()]
            with contextlib.suppress(RuntimeError):  # A process that exits cannot start a thread.
                run_in_thread(bind_context(self._service.commit), self.scope.id, known, None, self.has_calls)
            raise

    async def _send_votes(self, votes: list[Vote]) -> None:
        if attached := self._list_attached():
            self.pending = await self.scope.call(self._commit_attached, votes, attached)
            return
        self.pending = await self.scope.call(
            self._service.commit, self.scope.id, votes, self._next_request, self.has_calls
        )

    def _commit_attached(self, votes: list[Vote], attached: dict[int, Branch]) -> tuple[str, ...]:
        service, id, sent_at = self._service, self.scope.id, time.monotonic()
        decision = service.decide(id, votes, self._next_request, self.has_calls, list(attached))
        elapsed = time.monotonic() - sent_at
        return commit_attached(attached, decision, lambda: service.commit(id, votes, None, self.has_calls, elapsed))

    def _list_attached(self) -> dict[int, Branch]:
        return {self._enlistments[at.resource].number: at for at in self._list_branches() if at.is_attached()}

    async def _commit_plainly(self) -> None:
        """Commits the only branch or, in test mode, each branch in turn."""
        branches = [branch for branch in self._list_branches() if not branch.is_enclosed]
        for branch in branches:
            try:
                await self._commit_branch(branch)
            except Aborted as error:
                if branch is branches[0]:
                    raise
                raise Heuristic(
                    f"the test mode has committed {branches[0].resource}, but {branch.resource} has rolled back",
                    reason="HEURISTIC_OUTCOME", outcome="HEURISTIC_MIXED",
                ) from error  # fmt: skip
        if key := self.request.key:
            self.options.registry.local_keys[key.name] = key

    async def _commit_branch(self, branch: Branch) -> None:
        try:
            await branch.commit()
        except Error:
            await self.rollback("the transaction failed before its commit")
            raise
        except Exception as error:
            report_failure(self._service, self.scope, error)
            if is_statement_error(error):
                raise self.scope.fail_commit(error, branch.resource) from error
            raise
        if not self._reservation:
            self._service.failures.count_local_commit()

    def _log_outcome(self, *, is_heuristic: bool = False) -> None:
        has_work = self._joined or self.manual_resources or self.has_calls
        if has_work and not (self._is_logged or self.scope.is_part):
            self._is_logged = True
            log_outcome(self.scope, is_heuristic=is_heuristic)

    async def rollback(self, reason: str, votes: list[Vote] | None = None, error: BaseException | None = None) -> None:
        """Raises Heuristic if something may remain."""
        scope = self.scope
        for branch in self._list_branches():
            branch.record_hidden_error(error)
        scope.fail(reason, reason="ROLLED_BACK_BY_CLIENT")
        scope.state = State.CLOSED
        await self.release()
        votes = [*votes, *self.remote_votes.values()] if votes else []
        reason = report_failure(self._service, scope, error) or reason
        if scope.id:
            writers = {known.number for known in self._enlistments.values() if not known.read_only}
            outcome = await scope.call(self._service.rollback, scope.id, reason, votes, writers)
            scope.hazard = outcome or scope.hazard
        self._log_outcome()
        if scope.hazard is not None:
            raise scope.error()

    async def _prepare(self, votes: list[Vote]) -> None:
        scope, resource = self.scope, ""
        try:
            scope.check(is_work=False)
            await self._run_hooks_before()
            if self._reservation and any(branch.needs_two_phases() for branch in self._list_branches()):
                await self._promote_transaction()
            scope.close()
            branches = self._list_branches()
            self._check_nothing_pending(branches)
            for branch in branches:
                branch.check_finished()
            for branch in branches:
                resource = branch.resource
                await branch.finish_work()
                if scope.is_test_mode:
                    await branch.check_constraints()
            prepared = list(self._joined)
            for branch in self._list_candidates(branches):
                resource = branch.resource
                if await self._choose_delegate(branch, branches):
                    prepared.remove(resource)
                    branches.sort(key=lambda other: other.is_delegate)  # The others prepare during its check.
            resource = ""
            await self._await_slots(prepared)
        except Exception as error:
            raise scope.fail_commit(error, resource)  # noqa: B904 (it has its cause)
        if scope.id:
            await self._collect_votes(branches, votes)

    def _list_candidates(self, branches: list[Branch]) -> list[Branch]:
        """Returns the branches that can become the delegate at the commit, in their order of precedence."""
        chosen = [at for at in branches if self._enlistments[at.resource].should_delegate and not at.needs_name]
        return sorted(chosen, key=lambda branch: branch.resource) if self.scope.id else []

    async def _choose_delegate(self, branch: Branch, branches: list[Branch]) -> bool:
        """Reports whether a candidate has become the delegate."""
        if self.scope.is_part:
            branch.prepare_cause = "it belongs to a called service"
        elif self._delegate:
            branch.prepare_cause = f"{self._delegate.resource} is the transaction's delegate"
        elif self._enlistments[branch.resource].needs_mark:
            branch.prepare_cause = "the transaction is globally serializable"
        elif await branch.is_reader():
            branch.prepare_cause = "it only read, under a named lock or global isolation"
            if self.scope.is_isolated and not (self.has_calls or self.manual_resources):
                has_only_readers = all([await other.is_reader() for other in branches])
                for other in branches:
                    other.has_only_readers = has_only_readers
        else:
            self._delegate, branch.is_delegate = branch, True
        return branch.is_delegate

    def _check_nothing_pending(self, branches: list[Branch]) -> None:
        scope, mutexes = self.scope, [self._enlist_mutex, *self._join_mutexes.values()]
        if scope.pending_calls:
            scope.fail("a request to another service was still running at the end of the block")
        if scope.inner_blocks:
            scope.fail("an inner block was still running at the end of the outermost block")
        if any(mutex.locked() for mutex in mutexes) or len(branches) != len(self._joined):
            scope.fail("a join was still running at the end of the block")
        if scope.has_failed():
            raise scope.error()

    async def _collect_votes(self, branches: list[Branch], votes: list[Vote]) -> None:
        """Prepares the branches in parallel. It waits for all of them, because a rollback needs their evidence too."""
        scope, working = self.scope, seconds(time.monotonic() - self._begun_at)
        errors: list[tuple[BaseException, str]] = []

        async def collect(branch: Branch) -> None:
            try:
                vote = await branch.prepare(should_pause=not scope.asynchronous and branch is not branches[-1])
                if vote:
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
        if scope.has_failed():  # A cancellation, the timeout or the loss of a lock came during the prepare.
            raise scope.error()

    async def _run_hooks_before(self) -> None:
        for adapter in self.adapters:
            await adapter.before_commit()
        for _ in range(_MAX_FLUSHES):
            if not any([await adapter.flush() for adapter in self.adapters]):
                break
        else:
            raise self.scope.fail(f"hooks still change objects after {_MAX_FLUSHES} flushes")
        for adapter in self.adapters:
            await adapter.before_prepare()
        self._check_sessions_joined()  # Hooks may have changed objects since the end of the block.

    async def _run_hooks_after(self) -> None:
        errors = []
        for adapter in self.adapters:
            try:
                await adapter.after_commit()
            except Exception as error:
                errors.append(error)
        await self.return_leases()
        for later in errors[1:]:
            log.error("another hook has failed after the commit of %s", self.scope, exc_info=later)
        if errors:
            raise describe_hook_failure(self.scope, errors[0])

    async def release(self) -> None:
        """Gives all connections back. After an interrupt, another call continues with the remaining connections."""
        self.scope.close()
        self.scope.leave()
        try:
            await self._release_all()
        except BaseException:
            await self._release_all()
            raise

    async def _release_all(self) -> None:
        self.pool_user.leave()
        for branch in reversed(self._list_branches()):
            await branch.end(self.scope.committed)
        if self._needs_reservation:
            self._end_reservation()
        while self._unreleased:
            await self._release_adapter(self._unreleased.pop())
        self.is_released = True
        if not self.scope.committed:  # After a commit, the hooks still need their sessions.
            await self.return_leases()

    async def _release_adapter(self, adapter: Adapter) -> None:
        try:
            await adapter.release(self.scope.committed)
        except Exception:
            # The branch has ended at the database, so this is only about the state of the library.
            log.exception("a library could not be reset after %s", self.scope)

    def _fail_join(self, error: BaseException, resource: str) -> None:
        """Makes the transaction fail with the error of a join, which the program might ignore."""
        self.pool_user.leave()
        had_failed = self.scope.has_failed()
        failure = self.scope.fail(f"the join has failed: {error!r}", resource=resource, cause=error)
        if isinstance(error, Exception) and (had_failed or failure.reason == "LOCK_LOST"):
            raise failure from failure.__cause__ or error

    def _check_open(self) -> None:
        if not self.scope.open:
            raise RuntimeError(NOT_OPEN)
        self.scope.check()

    def _list_branches(self) -> list[Branch]:
        return [claim for claim in self.scope.claims.values() if isinstance(claim, Branch)]

    async def _enlist_resource(self, resource: str, *, can_be_plain: bool) -> Enlistment:
        scope = self.scope
        if scope.id and resource in self._enlistments:
            return self._enlistments[resource]
        self._check_open()
        await scope.acquire(self._enlist_mutex)  # Concurrent joins must not promote the transaction twice.
        try:
            if not scope.id and can_be_plain:
                self._enlistments[resource] = Enlistment({}, self.options.isolation)
            elif not scope.id:
                await self._promote_transaction(resource)
            if resource not in self._enlistments:
                await self._call_enlist({"resources": [resource]})
        finally:
            self._enlist_mutex.release()
        return self._enlistments[resource]

    async def _await_slots(self, resources: list[str]) -> None:
        """Waits until the servers can hold the prepared branches, if the coordinator wants to be asked."""
        writing = [name for name, known in self._enlistments.items() if name in resources and not known.read_only]
        if self._needs_slots and writing and self.scope.id:
            await self._call_enlist({"resources": writing, "preparing": True})

    async def _call_enlist(self, request: dict[str, Any]) -> None:
        has_work = self._may_hold_rows(*request["resources"]) or "preparing" in request
        self._record_branches(await self.scope.call(self._service.enlist, self.scope.id, request, has_work))

    def _record_branches(self, response: dict[str, Any]) -> None:
        for branch in response.get("branches", ()):
            known = self._enlistments.get(branch["resource"])
            if known is None:
                self._enlistments[branch["resource"]] = Enlistment(branch, self.options.isolation)
            elif not known.number:
                known.assign(branch)
            if branch.get("mayDelegate") and not branch.get("readOnly"):
                self._service.xa_resources.discard(branch["resource"])
        self._needs_slots = self._needs_slots or bool(response.get("ask"))

    def _list_other_votes(self) -> list[Vote]:
        """Returns the votes of called services and of branches that have not joined."""
        votes = list(self.remote_votes.values())
        for resource, known in self._enlistments.items():
            if resource in self._joined:
                continue
            if known.read_only or resource not in self.manual_resources:
                votes.append({"branch": known.number, "vote": "VOTE_READ_ONLY"})
            elif self.has_calls or self.scope.is_part:
                # As without a vote, the coordinator checks whether the program has prepared the branch.
                votes.append({"branch": known.number, "vote": "VOTE_UNKNOWN"})
        return votes


async def _do_nothing() -> None:
    pass


def _is_same(handle: object, target: object) -> bool:
    """A session of SQLAlchemy has its own view of a shared connection, and asyncio has a wrapper for each."""
    original = getattr(getattr(target, "sync_connection", target), "_gavel_original", None)
    return handle is target or (original is not None and original is getattr(handle, "sync_connection", handle))
