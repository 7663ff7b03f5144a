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
from typing import TYPE_CHECKING

from ._branch.enlistment import Isolation
from ._client import Client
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
    "Statement", "Transaction", "Value", "detached", "retryable",
]  # fmt: skip

if not TYPE_CHECKING:  # With it, a type checker would accept any name.

    def __getattr__(name: str) -> object:
        """Imports the integrations at their first use, because they import their libraries."""
        if name in ("asgi", "django", "httpx", "psycopg2", "requests", "sqlalchemy", "wsgi"):
            return importlib.import_module(f"{__name__}.{name}")
        advice = f": call {name} on the result of gavel.connect" if name[0] != "_" and name in vars(Client) else ""
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}{advice}")
