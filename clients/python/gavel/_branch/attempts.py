"""Recognizes a statement that does not wait for a lock, such as one with SKIP LOCKED.

The result of such an *attempt* shows whether another connection has the lock. On a shared connection, it never does.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from .effects import HIDDEN_LOCKS, Effects

_TABLE = re.compile(r"""\b(?:FROM|JOIN|TABLE)\s+(?:ONLY\s+)?(?:[\w"`]+\.)?["`]?(\w+)""", re.I)
_STRING = re.compile(r"'([^']*)'")
_NUMBER = re.compile(r"(?<![\w$])\d+")


class HeldLocks:
    """The locks of one session at one branch."""

    def __init__(self) -> None:
        # An empty name stands for the tables of a function.
        self._tables: set[str] = set()
        self._keys: set[frozenset[str]] = set()

    def record(self, effects: Effects, text: str, parameters: object) -> None:
        self._tables |= effects.list_names("changes")
        if effects.has("locks"):
            self._tables |= {""} if HIDDEN_LOCKS in effects.found else set(map(str.lower, _TABLE.findall(text)))
        if effects.has("advises"):
            self._keys.add(_find_key(effects, text, parameters))

    def may_defeat(self, effects: Effects, text: str, parameters: object) -> bool:
        """Reports whether a statement is an attempt at one of the locks."""
        words = effects.words
        never_waits = effects.has("locks") and ("nowait" in words or {"skip", "locked"} <= words)
        if never_waits and ("" in self._tables or not self._tables.isdisjoint(words)):
            return True
        if self._keys and any(name.startswith(("pg_try_advisory", "get_lock")) for name in effects.calls):
            key = _find_key(effects, text, parameters)
            return any(key <= held or held <= key for held in self._keys)
        return False


def _find_key(effects: Effects, text: str, parameters: object) -> frozenset[str]:
    """Returns the values from which a statement may build an advisory lock's key. GET_LOCK's number is a timeout."""
    values = {*_STRING.findall(text), *_NUMBER.findall(_STRING.sub(" ", text)), *_list_values(parameters)}
    return frozenset(value for value in values if not ("get_lock" in effects.calls and value.isdigit()))


def _list_values(parameters: object) -> Iterator[str]:
    if isinstance(parameters, (Mapping, list, tuple)):
        for item in parameters.values() if isinstance(parameters, Mapping) else parameters:
            yield from _list_values(item)
    elif parameters is not None:
        yield str(parameters)
