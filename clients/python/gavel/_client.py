"""The client of a coordinator."""

from __future__ import annotations

import functools
import inspect
import os
import ssl
import time
import uuid
from collections.abc import Awaitable, Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, NoReturn, TypeVar, Union

from ._barrier import GlobalIsolation, needs_barriers
from ._errors import Aborted, Heuristic, InDoubt, Refused, passes
from ._http import Coordinators, Failure, Patience, seconds
from ._lock import Lock
from ._retries import repeat, repeat_async
from ._sql import Executed, Statement
from ._statements import Isolation
from ._transaction import AsyncTransaction, Transaction

T = TypeVar("T")

#: A directory that `gavel certs` has made, or a context of the standard library.
TLS = Union[str, Path, ssl.SSLContext]

# How long the coordinator may keep an answer back, until all databases have committed, in seconds.
_APPLY = 5.0
# What an answer may take beyond that.
_SLACK = 5.0


class Client:
    """A client of one coordinator, or of several that share a log. Threads may share it.

    Args:
        url: The HTTP address of the coordinator, or those of all of them. Defaults to the variable GAVEL_URL, with
            commas between addresses, and then to http://127.0.0.1:7441.
        tls: A directory with ca.pem, cert.pem and key.pem, as `gavel certs` makes it, or an SSLContext. With a token,
            ca.pem is enough. Defaults to the variable GAVEL_TLS. Without either, https uses the authorities of the
            system.
        token: Proves the client's name, instead of a certificate. Defaults to the variable GAVEL_TOKEN.
        connect_timeout: How long a call waits for a coordinator that serves, in seconds, before it is Refused.
        patience: How long a call asks for the outcome, in seconds, before it raises InDoubt.
        global_isolation: The default of the option of `transaction`.
    """

    def __init__(
        self,
        url: str | Sequence[str] | None = None,
        *,
        tls: TLS | None = None,
        token: str | None = None,
        connect_timeout: float = 10.0,
        patience: float = 60.0,
        global_isolation: GlobalIsolation = "none",
    ) -> None:
        self._is_isolated = needs_barriers(global_isolation)
        url = url or os.environ.get("GAVEL_URL") or "http://127.0.0.1:7441"
        urls = [u.strip() for u in url.split(",")] if isinstance(url, str) else list(url)
        tls = tls or os.environ.get("GAVEL_TLS") or None
        context = _context(tls) if isinstance(tls, (str, Path)) else tls
        self._coordinators = Coordinators(urls, context, token or os.environ.get("GAVEL_TOKEN"))
        self._connect_timeout = connect_timeout
        self._patience = patience

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes idle connections to the coordinators."""
        self._coordinators.close()

    def transaction(
        self,
        *resources: str,
        timeout: float = 30.0,
        label: str = "",
        isolation: Isolation | None = None,
        global_isolation: GlobalIsolation | None = None,
    ) -> Transaction:
        """Returns a transaction over the databases that the coordinator knows by these names, for a `with` or
        `async with` block.

        If it is not committed within the timeout, in seconds, its statements are cancelled and it ends as Aborted. The
        label is for operators. The isolation level defaults to that of each connection.

        With `global_isolation="read committed"`, a lock at one database guards data at the others: after a statement
        has seen a transaction's changes, or has got its lock, later statements see all of that transaction. A database
        that does not catch up ends the transaction with SQLSTATE 40001. "none" turns the client's default off.
        """
        request = {"resources": resources, "timeout": seconds(timeout), "label": label}
        return Transaction(self, request, isolation, self._needs_barriers(global_isolation))

    def run(
        self,
        work: Callable[[Transaction], T],
        *resources: str,
        retries: int = 3,
        timeout: float = 30.0,
        label: str = "",
        isolation: Isolation | None = None,
        global_isolation: GlobalIsolation | None = None,
    ) -> T:
        """Calls `work` within a transaction, and returns its result when that is committed.

        After an error for which `gavel.retryable` is true it pauses, and calls `work` again in a new transaction, up to
        `retries` times. The timeout is that of each attempt. The other options are those of `transaction`. With
        retries, `join` refuses a connection or session that has uncommitted changes.
        """

        def attempt() -> T:
            with self.transaction(
                *resources, timeout=timeout, label=label, isolation=isolation, global_isolation=global_isolation
            ) as tx:
                with tx._blocking().attempt(repeatable=retries > 0):
                    result = work(tx)
                if inspect.iscoroutine(result):
                    result.close()
                    raise TypeError("run cannot await the work: write `await gavel.run_async(…)`")
                return result

        return repeat(attempt, retries)

    async def run_async(
        self,
        work: Callable[[AsyncTransaction], Awaitable[T]],
        *resources: str,
        retries: int = 3,
        timeout: float = 30.0,
        label: str = "",
        isolation: Isolation | None = None,
        global_isolation: GlobalIsolation | None = None,
    ) -> T:
        """Is `run` for a coroutine function."""

        async def attempt() -> T:
            async with self.transaction(
                *resources, timeout=timeout, label=label, isolation=isolation, global_isolation=global_isolation
            ) as tx:
                with tx._committer.attempt(repeatable=retries > 0):
                    return await work(tx)

        return await repeat_async(attempt, retries)

    def lock(self, name: str, *, ttl: float = 15.0, wait: float = 0.0, label: str = "") -> Lock:
        """Returns a named lock, for a `with` or `async with` block around transactions.

        The block raises LockHeld if another holder keeps the lock for `wait` seconds. `ttl` is how long the next holder
        must wait if this process dies, from 1 to 3600 seconds; it must be longer than a failover of the coordinator.
        The label is for operators.
        """
        return Lock(self._coordinators, name, ttl=ttl, wait=wait, label=label, connect_timeout=self._connect_timeout)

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

        It has no global isolation. If that is the client's default, several databases need `global_isolation="none"`.

        Raises Refused if the call has changed nothing, Aborted, InDoubt or Heuristic.
        """
        if self._needs_barriers(global_isolation) and len({s.resource for s in statements}) > 1:
            raise ValueError('execute has no global_isolation: use transaction, or pass global_isolation="none"')
        given, key = key, key or str(uuid.uuid4())
        request: dict[str, object] = {
            "idempotencyKey": key, "statements": [s.encode() for s in statements], "timeout": seconds(timeout),
            "label": label,
        }  # fmt: skip
        if group:  # An older coordinator refuses the field.
            request["group"] = True
        # An answer that is not awaited is lost with its rows.
        attempt = timeout + _APPLY + _SLACK
        patience = Patience(attempt, self._connect_timeout, timeout + self._patience)
        try:
            return Executed.decode(self._coordinators.ask("ExecuteTransaction", request, patience, once=True))
        except Failure as failure:
            if failure.settled:
                _end(failure)
            if failure.open:
                raise InDoubt(
                    f"the outcome is unknown, and the transaction may have committed: {failure}; repeat the call with "
                    f"key={key!r}",
                    key=key, reason=failure.reason,
                ) from failure.__cause__  # fmt: skip
            earlier = "; an earlier call with this key may have committed" if given else ""
            raise _refused(failure, earlier) from failure.__cause__

    def wait(self, id: str, *, patience: float | None = None) -> None:
        """Returns when a transaction is known to be committed.

        Raises Aborted or Heuristic if it ended so, and InDoubt if the time is over.
        """
        end = time.monotonic() + (self._patience if patience is None else patience)
        pause = 0.02
        while True:
            left = max(end - time.monotonic(), 0)
            try:
                answer = self._coordinators.ask(
                    "GetTransaction", {"transactionId": id}, Patience(min(_SLACK, left + 0.1), left, left)
                )
            except Failure as failure:
                if failure.code == "invalid_argument":
                    raise _refused(failure, "") from failure.__cause__
                raise _in_doubt(id, str(failure), failure.reason) from failure.__cause__
            transaction = answer.get("transaction", {})
            outcome = transaction.get("outcome", "OUTCOME_UNKNOWN").replace("OUTCOME_", "")
            if outcome == "COMMITTED":
                return
            if outcome == "ROLLED_BACK" or outcome.startswith("HEURISTIC"):
                _end_of(id, outcome, transaction)
            if outcome == "FORGOTTEN" or time.monotonic() + pause > end:
                raise _in_doubt(id, f"the coordinator answered {outcome}", outcome)
            time.sleep(pause)
            pause = min(pause * 1.6, 1.0)

    def _needs_barriers(self, level: GlobalIsolation | None) -> bool:
        return self._is_isolated if level is None else needs_barriers(level)

    def _call(self, method: str, request: Mapping[str, Any]) -> dict[str, Any]:
        """Makes a call that may be repeated, and decides nothing."""
        patience = Patience(self._connect_timeout + _SLACK, self._connect_timeout, self._connect_timeout)
        try:
            return self._coordinators.ask(method, request, patience)
        except Failure as failure:
            if failure.settled:
                _end(failure)
            raise _refused(failure, "") from failure.__cause__

    def _commit(self, id: str, votes: list[dict[str, Any]]) -> tuple[str, ...]:
        """Asks for the commit until the outcome is known, and returns the resources that have yet to commit."""
        request = {"transactionId": id, "votes": votes, "wait": seconds(_APPLY)}
        begun = time.monotonic()
        patience = Patience(_APPLY + _SLACK, self._patience, self._patience)
        try:
            return tuple(self._coordinators.ask("CommitTransaction", request, patience).get("pendingResources", ()))
        except Failure as failure:
            if failure.settled:
                _end(failure)
            if not failure.final:
                raise _in_doubt(id, str(failure), failure.reason) from failure.__cause__
        # This coordinator does not take the request. It may still know the outcome.
        self.wait(id, patience=max(begun + self._patience - time.monotonic(), 0))
        return ()


@functools.cache
def default_client() -> Client:
    """Returns the client with the settings of the environment."""
    return Client()


def _context(folder: str | Path) -> ssl.SSLContext:
    folder = Path(folder)
    context = ssl.create_default_context(cafile=str(folder / "ca.pem"))
    if (folder / "cert.pem").exists():
        context.load_cert_chain(str(folder / "cert.pem"), str(folder / "key.pem"))
    return context


def _refused(failure: Failure, more: str) -> Refused:
    text = str(failure).rstrip(".")
    text = text if failure.reason else f"{text}; nothing was changed"
    return Refused(text + more, reason=failure.reason, retryable=not failure.final)


def _in_doubt(id: str, why: str, reason: str) -> InDoubt:
    return InDoubt(
        f"the outcome of transaction {id} is unknown, and it may have committed: {why}", id=id, reason=reason
    )


def _end(failure: Failure) -> NoReturn:
    """Raises the outcome that an answer tells."""
    about = failure.about
    id = about.get("transaction_id")
    if failure.reason == "HEURISTIC_OUTCOME":
        raise Heuristic(
            str(failure), id=id, reason=failure.reason, outcome=about.get("outcome", "")
        ) from failure.__cause__
    raise Aborted(
        str(failure), id=id, reason=failure.reason, retryable=about.get("retryable") == "true",
        resource=about.get("resource", ""), sqlstate=about.get("sqlstate", ""),
    ) from failure.__cause__  # fmt: skip


def _end_of(id: str, outcome: str, transaction: Mapping[str, Any]) -> NoReturn:
    """Raises the outcome of a transaction that is not committed."""
    why, cause = transaction.get("reason") or outcome, transaction.get("cause", "")
    if outcome != "ROLLED_BACK":
        raise Heuristic(
            f"transaction {id}: {why}; the databases may disagree", id=id, reason="HEURISTIC_OUTCOME", outcome=outcome
        )
    code = transaction.get("sqlstate", "")
    raise Aborted(
        f"transaction {id} was rolled back: {why}; none of its changes remain", id=id, reason=cause, sqlstate=code,
        resource=transaction.get("resource", ""), retryable=passes(cause, code),
    )  # fmt: skip
