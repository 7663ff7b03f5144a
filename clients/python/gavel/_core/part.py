"""The work of one request in the transaction of a calling service. A part prepares and votes, and never commits."""

from __future__ import annotations

import asyncio
import re
import time
import uuid
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple, Protocol

from .._branch.enlistment import Isolation
from .._errors import Aborted, Error, Refused, is_retryable, log, sqlstate
from .._scope import State, current_scope
from .._tasks import bind_context, run_blocking, run_in_thread
from .._transport.prefetch import BeginRequest
from .._transport.responses import TRANSACTION_ID, parse_seconds
from .._transport.service import TransactionService, Vote
from .._transport.votes import DEADLINE_HEADER, ID_HEADER, MAX_BRANCHES, encode_votes
from .adapter import Adapter
from .attached import read_decision
from .commit import MAX_TIMEOUT, Committer
from .options import SNAPSHOT_LEVELS, GlobalIsolation, Options
from .source import Registry

# The votes go into a header, so the whole response is buffered.
_MAX_RESPONSE_BYTES = 32 << 20
# These protocols report a failure with status 200.
_RPC_CONTENT_TYPES = ("application/grpc", "application/connect")
# How long after the deadline hooks wait for the outcome, in seconds.
_OUTCOME_PATIENCE = 60.0

# An event loop keeps only weak references to its tasks.
_hook_tasks: set[asyncio.Task[None]] = set()


class _Client(Protocol):
    """The attributes of gavel.Client that a part uses."""

    _service: TransactionService
    _registry: Registry
    _global_isolation: GlobalIsolation


class Rejected(Exception):
    """The handler must not run."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(f"gavel: {message}")
        self.status = status


class Verdict(NamedTuple):
    #: The value of the header Gavel-Votes.
    votes: str
    #: If it is not 0, a plain-text response with this status and body replaces the handler's response.
    status: int = 0
    body: bytes = b""


def read_part(
    client: _Client, id_header: str | None, deadline_header: str | None, isolation: Isolation | None = None
) -> Part | None:
    """Returns the part for a request, or None if it has no transaction or an outer middleware has begun the part.

    The values of a repeated header are separated by commas.
    """
    if id_header is None:
        return None
    id, timeout = _read_header(ID_HEADER, id_header.lower(), TRANSACTION_ID.pattern), float(MAX_TIMEOUT)
    if deadline_header is not None:
        timeout = min(int(_read_header(DEADLINE_HEADER, deadline_header, "[1-9][0-9]{0,18}")) / 1000, timeout)
    if client._registry.is_test_mode:
        raise Rejected(503, "the service is in test mode, so it cannot take part in a transaction")
    if client._global_isolation in SNAPSHOT_LEVELS:
        raise Rejected(500, f"a called service cannot have global_isolation={client._global_isolation!r}")
    outer = current_scope()
    if outer is not None and outer.is_part and outer.open and outer.id == id and not outer.pending_calls:
        return None
    return Part(client, id, timeout, isolation)


def _read_header(name: str, header: str, pattern: str) -> str:
    value, *others = {value.strip() for value in header.split(",")}
    if others or not re.fullmatch(pattern, value):
        raise Rejected(400, f"the header {name} is malformed, or has several values")
    return value


def check_response_size(size: int) -> None:
    if size > _MAX_RESPONSE_BYTES:
        raise ValueError(f"a response within a transaction must have at most {_MAX_RESPONSE_BYTES} bytes")


class Part(Committer):
    def __init__(self, client: _Client, id: str, timeout: float, isolation: Isolation | None) -> None:
        options = Options(isolation, client._global_isolation, False, client._registry).validate()
        super().__init__(client._service, BeginRequest((), timeout, ""), options, asynchronous=False)
        scope = self.scope
        scope.id, scope.deadline = id, time.monotonic() + timeout
        scope.is_part = True
        # A repeated request gets new branches. The caller has the votes of only one request, so it cannot commit.
        self._part_fields = {"part": uuid.uuid4().hex}

    def enter(self) -> None:
        self.active = True
        self.scope.enter()
        self.pool_user.enter(())

    def require_mode(self, asynchronous: bool) -> None:
        """An ASGI framework may run a blocking handler in a thread, so the first join decides the mode."""
        if not (self._joined or self._join_mutexes):
            self.scope.asynchronous = asynchronous
        super().require_mode(asynchronous)

    async def complete_inner_block(self, asynchronous: bool) -> None:
        """Without a caller, the handler's outermost block would commit. The code after that block expects generated
        keys, and the framework closes the session before the middleware can prepare its work.
        """
        scope = self.scope
        if len(scope.inner_blocks) > 1:
            return
        self._check_sessions_joined()
        scope.check(is_work=False)
        try:
            for adapter in self.adapters:
                if asynchronous == scope.asynchronous:
                    await adapter.flush()
            for adapter in self.adapters:  # The hooks of one flush may change the objects of another session.
                adapter.defer_close()
        except Exception as error:
            failure = scope.fail_commit(error, "")
            raise (self.add_native_class(failure) if isinstance(failure, Aborted) else failure) from failure.__cause__

    async def finish(self, status: int, content_type: str, error: BaseException | None) -> Verdict:
        """Prepares the work, or rolls it back. `status` is 0 if the handler has not completed a response."""
        scope = self.scope
        self.close()
        self._check_response(status, content_type, error)
        if any(adapter.has_late_changes() for adapter in self.adapters):  # Without a caller, they would be discarded.
            scope.fail("an object was changed after the handler's block: change it within a block, or expunge it first")
        votes: list[Vote] = []
        try:
            await self._prepare(votes)
            scope.state = State.IN_DOUBT
            for number, branch in self._list_attached().items():
                branch.hold_attached(partial(bind_context(self._await_decision), number, branch.resource))
        except Error as failure:
            cause = scope.database_errors.find_cause(failure)
            if cause and not is_retryable("", cause.sqlstate):  # The caller may retry a conflict.
                self._service.failures.record(cause, has_id=True)
            if status >= 400:
                return Verdict(self._encode_refusal(votes, failure))
            is_unavailable = isinstance(failure.__cause__, Refused) and failure.retryable
            status = 503 if is_unavailable else 500 if error else 409
            return Verdict(self._encode_refusal(votes, failure), status, f"gavel: {failure}".encode(errors="replace"))
        finally:
            await self.release()
        self._schedule_hooks()
        return Verdict(encode_votes(scope.id, votes + self._list_other_votes()))

    def _await_decision(self, number: int, resource: str) -> bool | None:
        request = {"transactionId": self.scope.id, "resources": [resource], "attached": [number], **self._part_fields}
        return read_decision(self._service.await_decision(request, self.scope.deadline - time.monotonic()), number)

    def _check_response(self, status: int, content_type: str, error: BaseException | None) -> None:
        scope = self.scope
        if scope.has_failed():
            return
        if error is not None:
            scope.fail(f"the handler raised {type(error).__name__}", cause=error)
        elif not 0 < status < 400:
            scope.fail(f"the handler answered with status {status}" if status else "the handler sent no response")
        elif content_type.lower().startswith(_RPC_CONTENT_TYPES):
            scope.fail(f"the middleware cannot read the outcome of a response of type {content_type}")

    def _encode_refusal(self, votes: list[Vote], failure: Error) -> str:
        # A framework may have turned the database's error into a response.
        no = {"vote": "VOTE_NO", "reason": str(failure), "sqlstate": sqlstate(failure) or self.scope.last_sqlstate}
        voted = {vote["branch"] for vote in votes}
        refusals = [{"branch": known.number, **no} for known in self._enlistments.values() if known.number not in voted]
        if failure.retryable and not sqlstate(failure):
            # Only the SQLSTATE of a vote makes the caller retry, and a refused branch has no number.
            refusals = [{**vote, "sqlstate": "40001"} for vote in refusals or [{"branch": MAX_BRANCHES, **no}]]
        # Votes without a No would allow the commit if another middleware changed the status.
        return encode_votes(self.scope.id, votes + refusals) if refusals else ""

    async def _call_enlist(self, request: dict[str, Any]) -> None:
        scope = self.scope
        response = await scope.call(self._service.enlist, scope.id, {**request, **self._part_fields}, True)
        if "timeout" in response:
            scope.deadline = min(scope.deadline, time.monotonic() + parse_seconds(response["timeout"]))
        self._record_branches(response)

    def _schedule_hooks(self) -> None:
        """The caller decides only after it has the response, so hooks wait in the background."""
        adapters = [adapter for adapter in self.adapters if adapter.has_outcome_hooks()]
        wait = bind_context(self.wait_until_applied)
        if adapters and self.scope.asynchronous:
            task = asyncio.ensure_future(self._run_outcome_hooks(adapters, wait))
            _hook_tasks.add(task)
            task.add_done_callback(_hook_tasks.discard)
        elif adapters:
            run_in_thread(run_blocking, self._run_outcome_hooks(adapters, wait))

    async def _run_outcome_hooks(self, adapters: list[Adapter], wait: Callable[[float], None]) -> None:
        scope = self.scope
        try:
            await scope.call(wait, scope.deadline - time.monotonic() + _OUTCOME_PATIENCE)
            self.scope.state = State.COMMITTED
        except Aborted:
            self.scope.state = State.CLOSED
        except Exception:
            log.exception("the hooks of %s do not run, because it has no definite outcome", scope)
            return
        for adapter in adapters:
            try:
                await adapter.after_remote_outcome(self.scope.committed)
            except Exception:
                log.exception("a hook has failed after the end of %s", scope)
