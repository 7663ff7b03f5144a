"""The ways in which a transaction does not commit. Each has its own class, because each needs another answer."""

from __future__ import annotations

import functools
import logging
import sys
from typing import Any

log = logging.getLogger("gavel")

#: The lock has a newer holder, or a holder from another log, as after an adoption.
LOCK_LOST_STATES = ("LOCKL", "LOCKO")
#: The attribute of an application's exception that stands for a conflict. Exceptions allow no weak references.
CONFLICT_MARK = "_gavel_is_conflict"
# Why a coordinator rolls back although the work may succeed a moment later.
_RETRYABLE_REASONS = (
    "VOTE_UNKNOWN", "PRESUMED_ABORT", "COORDINATOR_SHUTDOWN", "PREPARE_TIMEOUT", "OVERLOADED", "CLIENT_LOST",
)  # fmt: skip


class Error(Exception):
    """What all errors of this package have in common."""

    #: The transaction, or None if it has no id.
    id: str | None
    #: The reason for programs, such as PARTICIPANT_VOTED_NO: docs/reference/errors.md has all of them.
    reason: str
    #: Whether the same work may succeed if it is done again, in a new transaction.
    retryable: bool

    def __init__(self, message: str, *, id: str | None = None, reason: str = "", retryable: bool = False) -> None:
        super().__init__(message)
        self.id = id or None
        self.reason = reason
        self.retryable = retryable


class Refused(Error):
    """The coordinator refused the call, or no coordinator could be reached. The call has changed nothing."""


class Aborted(Error):
    """The transaction was rolled back. None of its changes remain.

    As without gavel, a framework's transaction at one MySQL database keeps the changes that its DDL has committed.
    """

    #: The resource that refused, and the error code of its database, or "".
    resource: str
    sqlstate: str

    def __init__(self, message: str, *, resource: str = "", sqlstate: str = "", **common: Any) -> None:
        super().__init__(message, **common)
        self.resource = resource
        self.sqlstate = sqlstate


class InDoubt(Error):
    """The outcome is not known yet: the transaction may have committed, or may still commit.

    Do not repeat the work. Call `Client.wait` with the id or, if `key` is set, repeat `Client.execute` with that key.
    A block with an idempotency key can be repeated with that key.
    After a plain commit there is neither an id nor a key: run `wait_sql`, and then check the data.
    """

    #: The idempotency key of an `execute`, or None.
    key: str | None
    #: After a plain commit, a statement to run at its database in autocommit mode; otherwise None. Once it has
    #: succeeded, the data shows the outcome. It waits for all open write transactions, and for synchronous standbys.
    wait_sql: str | None

    def __init__(self, message: str, *, key: str | None = None, wait_sql: str | None = None, **common: Any) -> None:
        super().__init__(message, **common)
        self.key = key
        self.wait_sql = wait_sql


class Heuristic(Error):
    """A branch ended against the decision, or was lost. The databases may disagree: check the data, and repair it."""

    #: How the transaction ended, for example HEURISTIC_MIXED.
    outcome: str

    def __init__(self, message: str, *, outcome: str = "", **common: Any) -> None:
        super().__init__(message, **common)
        self.outcome = outcome


class Committed(Error):
    """The transaction is committed, and something has failed afterwards. Do not repeat the work.

    With the reason HOOK_FAILED, `__cause__` is the error of a hook.
    """


class AlreadyCommitted(Committed):
    """An earlier transaction with this idempotency key is committed, so the work has not run again.

    `id` names the earlier transaction.
    """

    def __init__(self, message: str, *, id: str | None = None) -> None:
        super().__init__(message, id=id, reason="ALREADY_COMMITTED")


class LockHeld(Refused):
    """Another holder has kept the lock for as long as the call could wait."""


class LockLost(Aborted):
    """The transaction was rolled back, because its lock has or may have a newer holder. Acquire the lock again."""


@functools.cache
def warn_once(message: str) -> None:
    log.warning(message)


def sqlstate(error: BaseException | None) -> str:
    """Returns the error code of the database in an error of a driver, SQLAlchemy or Django, or ""."""
    if isinstance(error, Aborted):
        return error.sqlstate
    if error is not None and isinstance(error, getattr(sys.modules.get("django.db"), "Error", ())):
        error = error.__cause__
    error = getattr(error, "orig", None) or error
    code = getattr(error, "sqlstate", None) or getattr(error, "pgcode", None)
    return code if isinstance(code, str) else ""


def is_statement_error(error: BaseException) -> bool:
    """Reports whether PostgreSQL has rejected a statement. After any other error, the statement's effect is unknown."""
    details = getattr(error, "diag", error)  # asyncpg has the fields in the error.
    severity = getattr(details, "severity_nonlocalized", None) or getattr(details, "severity_en", None)
    return severity == "ERROR" and not sqlstate(error).startswith(("08", "57P0", "40003"))


def is_from_function(error: BaseException) -> bool:
    """Reports whether a driver's error comes from a function of the application, such as a trigger."""
    return bool(getattr(getattr(error, "diag", error), "context", None))


def is_from_parser(error: BaseException) -> bool:
    """Reports whether a driver's error points into the statement's text, as for an unknown name."""
    details = getattr(error, "diag", error)
    return bool(getattr(details, "statement_position", None) or getattr(details, "position", None))


def is_from_close(error: BaseException) -> bool:
    """Reports whether a driver's error comes from a CLOSE statement."""
    details = getattr(error, "diag", error)
    routine = getattr(details, "source_function", None) or getattr(details, "server_source_function", None)
    return routine == "PerformPortalClose"


def retryable(error: BaseException) -> bool:
    """Reports whether work that ended with this error may succeed if it is done again.

    It takes the errors of this package and those of the database, such as a deadlock. The application's own exception
    is retryable if it has left a block that has rolled back after a serialization failure or deadlock.
    """
    if isinstance(error, Error):
        return error.retryable
    return CONFLICT_MARK in getattr(error, "__dict__", ()) or is_retryable("", sqlstate(error))


def is_retryable(reason: str, code: str) -> bool:
    """Reports whether work may succeed if it is done again, by the reason of its rollback and the database's code.

    The codes are of a conflict with another transaction, a lock that was not free, and too many connections.
    """
    return reason in _RETRYABLE_REASONS or code.startswith("40") or code in ("55P03", "53300")
