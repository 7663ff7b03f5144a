"""Without the registration, gavel.django.atomic joins only an enclosing block that has all of its aliases."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from typing import Any

from django.db import connections, transaction

from .._core.transaction import Transaction
from .._libraries.django import get_adapter
from .._transport.idempotency import create_key


def find_outer(aliases: Sequence[str], separate: bool) -> Transaction | None:
    outer = {getattr(get_adapter(connections[alias]), "transaction", None) for alias in aliases}
    return outer.pop() if len(outer) == 1 and not separate else None


@contextlib.contextmanager
def open_inner(outer: Transaction, aliases: Sequence[str], options: Any, savepoint: bool) -> Iterator[Transaction]:
    outer._options.check_inner(options["global_isolation"] or "none", options["read_only"])
    outer._request.check_inner_key(create_key(options.get("idempotency_key"), options.get("idempotency_body", b"")))
    with contextlib.ExitStack() as savepoints:
        for alias in aliases:
            savepoints.enter_context(transaction.atomic(alias, savepoint))
        yield outer
