"""Prepares a branch in one message, for drivers that return only the last result of a message.

The row of CHECK must outlive PREPARE, so it is saved in a session setting. The same message clears the setting, so a
pooler never lends the session with it. A rollback discards the setting too.
"""

from __future__ import annotations

from .branch_sql import CHECK, POSITION
from .driver import PrepareRequest, PrepareResult, Row
from .quoting import fill

# The reference to the whole row makes the server evaluate all columns, including the checks.
_SAVE_CHECK = f"SELECT pg_catalog.set_config('gavel.check', checked::text, false) FROM ({CHECK}) AS checked"

#: The last statement of the message.
READ_RESULT = (
    f"SELECT saved, ({POSITION}), pg_catalog.set_config('gavel.check', '', false) "
    "FROM pg_catalog.current_setting('gavel.check') AS saved"
)


def save_check(request: PrepareRequest) -> str:
    """Returns the statement that replaces CHECK."""
    return fill(_SAVE_CHECK, *request.check_arguments)


def parse_result(row: Row, warnings: list[str]) -> PrepareResult:
    """Takes the row of READ_RESULT. No column of CHECK needs quotes in the text of a row."""
    return PrepareResult(row[0].strip("()").split(","), row[1], warnings)
