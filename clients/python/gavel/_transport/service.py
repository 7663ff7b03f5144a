"""The calls of the coordinator's TransactionService. Their failures become the errors of this package."""

from __future__ import annotations

import time
import uuid
from collections.abc import Collection, Mapping, Sequence
from contextvars import copy_context
from typing import Any, NoReturn

from .._errors import Aborted, Error, Heuristic, InDoubt, Refused, is_retryable, log
from .._execute import Executed, Statement
from .coordinators import HAS_WORK, Coordinators, Timeouts
from .failures import FailureReporter
from .prefetch import TTL, BeginRequest, PrefetchCache, Prefetched, next_begin_header
from .reservations import Reservations
from .responses import AWAIT_DECISION, REQUEST_GRANT, CallError, is_valid, seconds

Vote = dict[str, Any]

# How long the coordinator may delay a response until all databases have committed, in seconds.
_APPLY_WAIT = 5.0
# How long a response may take beyond that.
_MARGIN = 5.0
# The shortest timeout for an attempt to begin, in seconds.
_MIN_BEGIN_TIMEOUT = 1.0
# How long a rollback may block the program. The coordinator rolls back at the transaction's timeout anyway.
_ROLLBACK_TIMEOUTS = Timeouts(2, 2, 2)
# The same for a rollback with evidence, whose response may report a heuristic outcome.
_EVIDENCE_TIMEOUTS = Timeouts(10, 2, 10)
_ONE_COMMIT = Timeouts(_APPLY_WAIT + _MARGIN, 0, 0)

_NO_DECISION = "no decision has arrived for an attached branch of %s, so its connection is closed: %s"
_EARLIER_CALL = "; an earlier call with this key may have committed"


class TransactionService:
    """All methods block. Threads may share the object."""

    def __init__(self, coordinators: Coordinators, connect_timeout: float, patience: float) -> None:
        self.coordinators = coordinators
        self.connect_timeout = connect_timeout
        self.prefetched = PrefetchCache(coordinators)
        self.failures = FailureReporter(coordinators)
        self.reservations = Reservations(coordinators)
        #: The resources whose last branch was a delegate, and those for which the coordinator cannot grant a commit.
        self.delegate_resources: set[str] = set()
        self.xa_resources: set[str] = set()
        #: For each resource whose name comes from a library's settings: how to correct that name.
        self.naming_advice: dict[str, str] = {}
        self._patience = patience
        self._last_commit_duration = 0.0

    def begin(self, request: BeginRequest, has_work: bool, used: Collection[str]) -> dict[str, Any]:
        """A stopping coordinator still admits a transaction with work, because others may wait for its rows.

        A resource with an outage is left out unless it is `used`, so only a later join of that resource is refused.
        """
        # A silent coordinator must leave time for the others.
        count = len(self.coordinators.endpoints)
        attempt = max(self.connect_timeout / count, _MIN_BEGIN_TIMEOUT) if count > 1 else self.connect_timeout + _MARGIN
        timeouts, headers = Timeouts(attempt, self.connect_timeout, self.connect_timeout), HAS_WORK if has_work else ""
        unused = set(request.resources).difference(used)
        try:
            begun = self.coordinators.call(
                "BeginTransaction", request.encode(), timeouts, headers=headers, unused=unused
            )
        except CallError as failure:
            if failure.is_outage_of(unused):
                resources = tuple(name for name in request.resources if not failure.is_outage_of([name]))
                return self.begin(request._replace(resources=resources), has_work, used)
            _raise_if_outcome(failure)
            more = self._find_advice(failure) + (_EARLIER_CALL if request.key else "")
            raise _create_refused(failure, more) from failure.__cause__
        if request.key and "existing" in begun:
            self._await_existing(begun["transactionId"], begun["existing"])
            raise request.key.describe_repeat(begun["transactionId"])
        return begun

    def _await_existing(self, id: str, existing: Mapping[str, Any]) -> None:
        """Raises unless the earlier transaction of a key is committed. The program may read its changes next."""
        if existing.get("outcome") != "OUTCOME_COMMITTED" or existing.get("state") == "TRANSACTION_STATE_COMMITTING":
            self.wait(id, _APPLY_WAIT, until_applied=True)

    def enlist(self, id: str, request: Mapping[str, Any], has_work: bool) -> dict[str, Any]:
        return self._call_with_retries("EnlistBranch", {"transactionId": id, **request}, HAS_WORK if has_work else "")

    def find_outage(self, resource: str, enlistment: Mapping[str, str] | None) -> Refused | None:
        """Returns the refusal if a database has an outage.

        It repeats the enlistment, which changes nothing.
        """
        failure = self._probe_resource(resource, enlistment)
        return _create_refused(failure, "") if failure and failure.is_outage else None

    def find_wrong_name(self, resource: str) -> str | None:
        """Returns the coordinator's message if it lacks a resource, or if this client may not use the resource."""
        failure = self._probe_resource(resource, None)
        return str(failure) if failure and failure.get_rejected_name() == resource else None

    def _probe_resource(self, resource: str, enlistment: Mapping[str, str] | None) -> CallError | None:
        """Without an enlistment, it prefetches a transaction, which expires without a record."""
        notify, request = self.coordinators.notify, {"resources": [resource]}
        try:
            if enlistment:
                notify("EnlistBranch", {**request, **enlistment}, _MARGIN)
            else:
                notify("BeginTransaction", {**request, "ahead": True, "timeout": seconds(TTL)}, _MARGIN)
        except CallError as failure:
            log.debug("the probe of %s has failed: %s", resource, failure)
            return failure
        return None

    def _find_advice(self, failure: CallError) -> str:
        advice = self.naming_advice.get(failure.get_rejected_name())
        return f". {advice}" if advice else ""

    def announce_calls(self, id: str) -> None:
        """Makes the coordinator reject the votes of a called service that has no global isolation."""
        self._call_with_retries("AwaitCommits", {"transactionId": id, "calls": True})

    def commit(
        self, id: str, votes: list[Vote], prefetch: BeginRequest | None, has_calls: bool, elapsed: float = 0.0
    ) -> tuple[str, ...]:
        """Asks for the commit until the outcome is known, and returns the resources that have yet to commit.

        `elapsed` is the part of the outcome timeout that `decide` has used, in seconds.
        """
        patience, sent_at = self._patience - elapsed, time.monotonic()
        timeouts = Timeouts(_APPLY_WAIT + _MARGIN, patience, patience)
        try:
            response = self._send_commit(_build_commit(id, votes, has_calls), timeouts, prefetch)
        except CallError as failure:
            _raise_if_outcome(failure)
            if not failure.is_final:
                raise _create_in_doubt(id, str(failure), failure.reason) from failure.__cause__
        else:
            return tuple(response.get("pendingResources", ()))
        # This coordinator does not take the request. It may still know the outcome.
        self.wait(id, max(sent_at + patience - time.monotonic(), 0))
        return ()

    def _send_commit(
        self, request: dict[str, Any], timeouts: Timeouts, prefetch: BeginRequest | None
    ) -> dict[str, Any]:
        if self._last_commit_duration >= TTL:  # The transaction would arrive expired, and returning it adds load.
            prefetch = None
        header, generation = (next_begin_header(prefetch), self.coordinators.get_generation()) if prefetch else ("", 0)
        sent_at = time.monotonic()
        response = self.coordinators.call("CommitTransaction", request, timeouts, first_headers=header)
        self._last_commit_duration = time.monotonic() - sent_at
        if prefetch and is_valid("BeginTransaction", response.get("next")):
            self.prefetched.put(Prefetched(prefetch, response["next"], sent_at, generation, copy_context()))
        return response

    def decide(
        self, id: str, votes: list[Vote], prefetch: BeginRequest | None, has_calls: bool, attached: list[int]
    ) -> dict[str, Any]:
        """Is `commit` with attached branches. Returns {} after a final refusal, and after the outcome timeout."""
        request = {**_build_commit(id, votes, has_calls), "attached": attached}
        timeouts = Timeouts(_APPLY_WAIT + _MARGIN, self._patience, self._patience)
        try:
            return dict(self._send_commit(request, timeouts, prefetch)["transaction"])
        except CallError as failure:
            _raise_if_outcome(failure)
            log.warning(_NO_DECISION, id, failure)
            return {}

    def request_grant(
        self, id: str, votes: list[Vote], has_calls: bool, *, attached: list[int], delegate: int, deadline: float
    ) -> dict[str, Any]:
        """Returns the grant. Any error allows a rollback, because only this client can write the marker."""
        request = {**_build_commit(id, votes, has_calls), "attached": attached, "delegate": delegate}
        patience = min(self._patience, max(deadline - time.monotonic(), 0))
        timeouts = Timeouts(_APPLY_WAIT + _MARGIN, patience, patience, deadline + _MARGIN)
        try:
            return dict(self.coordinators.call(REQUEST_GRANT, request, timeouts)["grant"])
        except CallError as failure:
            _raise_if_outcome(failure)
            why = f"the commit was not granted: {failure}"
            raise Refused(why, id=id, reason=failure.reason, retryable=not failure.is_final) from failure.__cause__

    def await_decision(self, request: Mapping[str, Any], left: float) -> dict[str, Any]:
        """Waits for the caller's decision about attached branches of a part. Returns {} without a decision."""
        # The coordinator responds at the transaction's deadline. The margin lets that response arrive.
        limit = max(left, 0) + 1
        timeouts = Timeouts(limit, left, left, time.monotonic() + limit)
        try:
            return dict(self.coordinators.call(AWAIT_DECISION, request, timeouts, headers=HAS_WORK)["transaction"])
        except CallError as failure:
            if failure.is_outcome and failure.reason != "HEURISTIC_OUTCOME":
                return {"outcome": "OUTCOME_ROLLED_BACK"}
            log.warning(_NO_DECISION, request["transactionId"], failure)
            return {}

    def reserve(self, request: BeginRequest) -> dict[str, Any] | None:
        """Is `Reservations.reserve`."""
        try:
            return self.reservations.reserve(request)
        except CallError as failure:
            raise _create_refused(failure, self._find_advice(failure)) from failure.__cause__

    def end_reservation(self, begun: Mapping[str, Any], prefetch: BeginRequest | None, committed: bool) -> None:
        """A rollback also removes a branch that a crash during its commit has left prepared."""
        id = begun["transactionId"]
        try:
            if committed:
                votes = [{"branch": at["branch"], "vote": "VOTE_READ_ONLY"} for at in begun["branches"]]
                self._send_commit(_build_commit(id, votes, True), _ONE_COMMIT, prefetch)
            else:
                request = {"transactionId": id, "reason": "the only branch has not committed"}
                self.coordinators.call("RollbackTransaction", request, _ROLLBACK_TIMEOUTS)
        except CallError as failure:
            log.debug("reservation %s ends at its timeout: %s", id, failure)

    def rollback(self, id: str, reason: str, votes: list[Vote], writers: set[int]) -> Heuristic | None:
        """Notifies the coordinator of a rollback. Returns the outcome if that is heuristic.

        `writers` are the numbers of all branches whose resources are not read-only.
        """
        try:
            has_no = any(vote["vote"] == "VOTE_NO" for vote in votes)  # After a grant, only the delegate's no decides.
            if has_no or any(vote["vote"] == "VOTE_YES" for vote in votes):
                # A writer's missing vote or a no rolls back too, and the coordinator keeps the evidence.
                if not has_no and writers <= {vote["branch"] for vote in votes}:
                    votes = sorted(votes, key=lambda vote: vote["vote"] == "VOTE_YES")
                    votes[-1] = {**votes[-1], "vote": "VOTE_NO"}
                request = {"transactionId": id, "votes": votes, "complete": True, "wait": "5s"}
                self.coordinators.call("CommitTransaction", request, _EVIDENCE_TIMEOUTS)
            else:
                request = {"transactionId": id, "reason": reason[:500]}
                self.coordinators.call("RollbackTransaction", request, _ROLLBACK_TIMEOUTS)
        except CallError as failure:
            if failure.reason == "HEURISTIC_OUTCOME":
                outcome = failure.metadata.get("outcome", "")
                return Heuristic(str(failure), id=id, reason=failure.reason, outcome=outcome)
            if not failure.is_outcome:
                log.warning("the coordinator rolls transaction %s back at its timeout: %s", id, failure)
        return None

    def execute(
        self, statements: Sequence[Statement], key: str | None, timeout: float, label: str, group: bool
    ) -> Executed:
        given, key = key, key or str(uuid.uuid4())
        request: dict[str, object] = {
            "idempotencyKey": key, "statements": [s.encode() for s in statements], "timeout": seconds(timeout),
            "label": label,
        }  # fmt: skip
        if group:
            request["group"] = True
        # An answer that is not awaited is lost with its rows.
        attempt = timeout + _APPLY_WAIT + _MARGIN
        timeouts = Timeouts(attempt, self.connect_timeout, timeout + self._patience)
        try:
            return Executed.decode(self.coordinators.call("ExecuteTransaction", request, timeouts, once=True))
        except CallError as failure:
            _raise_if_outcome(failure)
            if failure.is_uncertain:
                raise InDoubt(
                    f"the outcome is unknown, and the transaction may have committed: {failure}; repeat the call with "
                    f"key={key!r}",
                    key=key, reason=failure.reason,
                ) from failure.__cause__  # fmt: skip
            raise _create_refused(failure, _EARLIER_CALL if given else "") from failure.__cause__

    def wait(self, id: str, patience: float | None, *, until_applied: bool = False) -> None:
        """`until_applied` also waits, while the patience lasts, until all databases have applied a commit."""
        end = time.monotonic() + (self._patience if patience is None else patience)
        pause = 0.02
        while True:
            left = max(end - time.monotonic(), 0)
            try:
                answer = self.coordinators.call(
                    "GetTransaction", {"transactionId": id}, Timeouts(min(_MARGIN, left + 0.1), left, left)
                )
            except CallError as failure:
                if failure.code == "invalid_argument":
                    raise _create_refused(failure, "") from failure.__cause__
                raise _create_in_doubt(id, str(failure), failure.reason) from failure.__cause__
            transaction = answer.get("transaction", {})
            outcome = transaction.get("outcome", "OUTCOME_UNKNOWN").replace("OUTCOME_", "")
            is_last = time.monotonic() + pause > end
            is_applying = until_applied and transaction.get("state") == "TRANSACTION_STATE_COMMITTING"
            if outcome == "COMMITTED" and (is_last or not is_applying):
                return
            if outcome == "ROLLED_BACK" or outcome.startswith("HEURISTIC"):
                _raise_stored_outcome(id, outcome, transaction)
            if outcome == "FORGOTTEN" or is_last:
                raise _create_in_doubt(id, f"the coordinator answered {outcome}", outcome)
            time.sleep(pause)
            pause = min(pause * 1.6, 1.0)

    def _call_with_retries(self, method: str, request: Mapping[str, Any], headers: str = "") -> dict[str, Any]:
        """Makes a call that may be retried, and decides nothing."""
        timeouts = Timeouts(self.connect_timeout + _MARGIN, self.connect_timeout, self.connect_timeout)
        try:
            return self.coordinators.call(method, request, timeouts, headers=headers)
        except CallError as failure:
            if failure.reason == "ROLLED_BACK":
                id = request["transactionId"]
                raise Aborted(str(failure), id=id, reason=failure.reason, retryable=self._can_retry(id)) from None
            _raise_if_outcome(failure)
            raise _create_refused(failure, self._find_advice(failure)) from failure.__cause__

    def _can_retry(self, id: str) -> bool:
        """Reports whether the cause of a rollback is transient. The refusal ROLLED_BACK does not have the cause."""
        try:
            self.wait(id, self.connect_timeout)
        except Error as outcome:
            return outcome.retryable
        return False


def _build_commit(id: str, votes: list[Vote], has_calls: bool) -> dict[str, Any]:
    request: dict[str, Any] = {"transactionId": id, "votes": votes, "wait": seconds(_APPLY_WAIT)}
    if has_calls:  # A branch without a vote may belong to a repeated request, and must not commit.
        request["complete"] = True
    return request


def _create_refused(failure: CallError, more: str) -> Refused:
    text = str(failure).rstrip(".")
    text = text if failure.reason else f"{text}; nothing was changed"
    return Refused(text + more, reason=failure.reason, retryable=not failure.is_final)


def _create_in_doubt(id: str, why: str, reason: str) -> InDoubt:
    return InDoubt(
        f"the outcome of transaction {id} is unknown, and it may have committed: {why}", id=id, reason=reason
    )


def _raise_if_outcome(failure: CallError) -> None:
    if not failure.is_outcome:
        return
    metadata = failure.metadata
    id = metadata.get("transaction_id")
    if failure.reason == "HEURISTIC_OUTCOME":
        raise Heuristic(
            str(failure), id=id, reason=failure.reason, outcome=metadata.get("outcome", "")
        ) from failure.__cause__
    raise Aborted(
        str(failure), id=id, reason=failure.reason, retryable=metadata.get("retryable") == "true",
        resource=metadata.get("resource", ""), sqlstate=metadata.get("sqlstate", ""),
    ) from failure.__cause__  # fmt: skip


def _raise_stored_outcome(id: str, outcome: str, transaction: Mapping[str, Any]) -> NoReturn:
    """Raises the outcome of a transaction that is not committed."""
    why, cause = transaction.get("reason") or outcome, transaction.get("cause", "")
    if outcome != "ROLLED_BACK":
        raise Heuristic(
            f"transaction {id}: {why}; the databases may disagree", id=id, reason="HEURISTIC_OUTCOME", outcome=outcome
        )
    code = transaction.get("sqlstate", "")
    raise Aborted(
        f"transaction {id} was rolled back: {why}; none of its changes remain", id=id, reason=cause, sqlstate=code,
        resource=transaction.get("resource", ""), retryable=is_retryable(cause, code),
    )  # fmt: skip
