"""Prepares a branch in one message, for drivers that return only the last result of a message.

The row of CHECK must outlive PREPARE, so it is saved in a session setting. The same message clears the setting, so a
pooler never lends the session with it. A rollback discards the setting too.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TypeVar

from .branch_sql import INSERT_MARK, POSITION
from .driver import PrepareRequest, PrepareResult, Row
from .plans import PlanCache

T = TypeVar("T")

# The reference to the whole row makes the server evaluate all columns, including the checks.
_SAVE_CHECK = "SELECT pg_catalog.set_config('gavel.check', checked::text, false) FROM ({}) AS checked"
_SAVE_CHECK_AND_MARK = (
    "SELECT pg_catalog.set_config('gavel.check', checked::text || ' ' || pg_catalog.current_setting('gavel.mark'), "
    "false) FROM ({}) AS checked"
)

#: Is INSERT_MARK, and also keeps the result for `save_check`.
SAVE_MARK = f"SELECT pg_catalog.set_config('gavel.mark', ({INSERT_MARK}), true)"

#: The last statement of the message.
READ_RESULT = (
    f"SELECT saved, ({POSITION}), pg_catalog.set_config('gavel.check', '', false) "
    "FROM pg_catalog.current_setting('gavel.check') AS saved"
)


async def send_with_check(request: PrepareRequest, plans: PlanCache, send: Callable[[list[str]], Awaitable[T]]) -> T:
    """Calls `send` with the statements up to the check. `send` appends the rest of the message."""
    return await plans.send_with_check(
        request, send, _SAVE_CHECK if request.mark_index is None else _SAVE_CHECK_AND_MARK
    )


def parse_result(row: Row, warnings: list[str]) -> PrepareResult:
    """Takes the row of READ_RESULT. No column of CHECK needs quotes in the text of a row."""
    check, _, mark = row[0].partition(" ")
    return PrepareResult(check.strip("()").split(","), row[1], warnings, mark)
