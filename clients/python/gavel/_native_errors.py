"""Errors that match both `except gavel.Aborted` and an `except` for the class of a database library."""

from __future__ import annotations

import functools
from typing import Any

from ._errors import Aborted

# psycopg2 keeps these outside the instance's dictionary.
_PSYCOPG2_FIELDS = ("pgcode", "pgerror", "diag", "cursor")


class _Combined:
    _aborted: Aborted

    def __str__(self) -> str:
        return str(self._aborted)

    def __reduce__(self) -> Any:
        """The class has no importable name, so a task queue gets the plain Aborted."""
        return self._aborted.__reduce__()


def combine_errors(aborted: Aborted, native: Exception) -> Aborted:
    """Returns an error with the classes and attributes of both arguments, and the message of `aborted`."""
    if isinstance(aborted, _Combined):
        return aborted
    fields = {name: getattr(native, name) for name in _PSYCOPG2_FIELDS} if hasattr(native, "pgerror") else {}
    if fields:
        fields["pgcode"] = aborted.sqlstate or None
    classes: Any = (type(aborted), type(native))
    kind = _combine_classes(classes, tuple(fields))
    error: Aborted = kind.__new__(kind)
    vars(error).update({**vars(native), **fields, **vars(aborted), "_aborted": aborted})
    error.args, error.__cause__ = aborted.args, aborted.__cause__
    return error.with_traceback(aborted.__traceback__)


@functools.cache
def _combine_classes(classes: tuple[type, type], fields: tuple[str, ...]) -> Any:
    return type(classes[0].__name__, (_Combined, *classes), {"__module__": "gavel", **dict.fromkeys(fields)})
