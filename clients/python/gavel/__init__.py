"""One transaction over several databases, by a gavel coordinator.

    client = gavel.connect({"bank_a": a, "bank_b": b})

    with client.transaction("bank_a", "bank_b") as tx:
        tx.join("bank_a").execute("UPDATE acct SET bal = bal - 30 WHERE id = 'alice'")
        tx.join("bank_b").execute("UPDATE acct SET bal = bal + 30 WHERE id = 'bob'")

a and b are pools of psycopg, psycopg2 or SQLAlchemy; `async with` also takes those of asyncpg, and gavel.django
has a block for Django. After the block both databases have committed. If it raises, none of the changes remain, unless
the error is InDoubt, Heuristic or Committed.
"""

from __future__ import annotations

import importlib
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, TypeVar

from ._branch.enlistment import Isolation
from ._client import Client, default_client
from ._client import connect as connect
from ._core.lock import Lock
from ._core.options import GlobalIsolation
from ._core.transaction import AsyncTransaction, Transaction
from ._errors import (
    Aborted,
    AlreadyCommitted,
    Committed,
    Error,
    Heuristic,
    InDoubt,
    LockHeld,
    LockLost,
    Refused,
    retryable,
)
from ._execute import Executed, Result, Statement, Value
from ._scope import detached
from ._transport.credentials import TLS

__all__ = [
    "TLS", "Aborted", "AlreadyCommitted", "AsyncTransaction", "Client", "Committed", "Error", "Executed",
    "GlobalIsolation", "Heuristic", "InDoubt", "Isolation", "Lock", "LockHeld", "LockLost", "Refused", "Result",
    "Statement", "Transaction", "Value", "detached", "execute", "lock", "retryable", "run", "run_async", "transaction",
    "wait",
]  # fmt: skip

T = TypeVar("T")

if not TYPE_CHECKING:  # With it, a type checker would accept any name.

    def __getattr__(name: str) -> object:
        """Imports the integrations at their first use, because they import their libraries."""
        if name in ("asgi", "django", "httpx", "psycopg2", "requests", "sqlalchemy", "wsgi"):
            return importlib.import_module(f"{__name__}.{name}")
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


def transaction(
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
    """Is `Client.transaction` of a shared `Client()`. New programs call the method on the result of `connect`."""
    return default_client().transaction(
        *resources, timeout=timeout, label=label, isolation=isolation,
        global_isolation=global_isolation, read_only=read_only, separate=separate,
        idempotency_key=idempotency_key, idempotency_body=idempotency_body,
    )  # fmt: skip


def run(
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
    """Is `Client.run` of a shared `Client()`. New programs call the method on the result of `connect`."""
    return default_client().run(
        work, *resources, retries=retries, timeout=timeout, label=label, isolation=isolation,
        global_isolation=global_isolation, read_only=read_only, separate=separate,
        idempotency_key=idempotency_key, idempotency_body=idempotency_body,
    )  # fmt: skip


async def run_async(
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
    """Is `Client.run_async` of a shared `Client()`. New programs call the method on the result of `connect`."""
    return await default_client().run_async(
        work, *resources, retries=retries, timeout=timeout, label=label, isolation=isolation,
        global_isolation=global_isolation, read_only=read_only, separate=separate,
        idempotency_key=idempotency_key, idempotency_body=idempotency_body,
    )  # fmt: skip


def lock(name: str, *, ttl: float = 15.0, wait: float = 0.0, label: str = "") -> Lock:
    """Is `Client.lock` of a shared `Client()`. New programs call the method on the result of `connect`."""
    return default_client().lock(name, ttl=ttl, wait=wait, label=label)


def execute(
    *statements: Statement, key: str | None = None, timeout: float = 30.0, label: str = "", group: bool = False
) -> Executed:
    """Is `Client.execute` of a shared `Client()`. New programs call the method on the result of `connect`."""
    return default_client().execute(*statements, key=key, timeout=timeout, label=label, group=group)


def wait(id: str, *, patience: float | None = None) -> None:
    """Is `Client.wait` of a shared `Client()`. New programs call the method on the result of `connect`."""
    default_client().wait(id, patience=patience)
