"""Errors that match both `except gavel.Aborted` and an `except` for the class of a database library."""

from __future__ import annotations

import functools
from typing import Any, TypeVar

from .._errors import Error

E = TypeVar("E", bound=Error)

# psycopg2 keeps these outside the instance's dictionary.
_PSYCOPG2_FIELDS = ("pgcode", "pgerror", "diag", "cursor")


class _Combined:
    _outcome: Error

    def __str__(self) -> str:
        return str(self._outcome)

    def __reduce__(self) -> Any:
        """The class has no importable name, so a task queue gets the plain error of gavel."""
        return self._outcome.__reduce__()


def combine_errors(outcome: E, native: Exception) -> E:
    """Returns an error with the classes and attributes of both arguments, and the message of `outcome`."""
    if isinstance(outcome, _Combined):
        return outcome
    fields = {name: getattr(native, name) for name in _PSYCOPG2_FIELDS} if hasattr(native, "pgerror") else {}
    if fields:
        fields["pgcode"] = getattr(outcome, "sqlstate", "") or None
    classes: Any = (type(outcome), type(native))
    kind = _combine_classes(classes, tuple(fields))
    error: E = kind.__new__(kind)
    vars(error).update({**vars(native), **fields, **vars(outcome), "_outcome": outcome})
    error.args, error.__cause__ = outcome.args, outcome.__cause__
    return error.with_traceback(outcome.__traceback__)


@functools.cache
def _combine_classes(classes: tuple[type, type], fields: tuple[str, ...]) -> Any:
    return type(classes[0].__name__, (_Combined, *classes), {"__module__": "gavel", **dict.fromkeys(fields)})
