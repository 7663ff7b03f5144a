"""Finds the settings that a text changes. The server cannot list them: pg_settings omits custom names and the role."""

from __future__ import annotations

import re
import string
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Literal, NamedTuple

from . import branch_sql as sql
from .opening import QUERY_STARTS, skip_quoted, split_statements

_FLAGS = re.I | re.A
_MAY_SET = re.compile(sql.MAY_SET_PATTERN, _FLAGS)
_SET = re.compile(sql.SET_PATTERN, _FLAGS)
_ROLLBACK_TO = re.compile(sql.ROLLBACK_TO_PATTERN, _FLAGS)
_CALL = re.compile(sql.SET_CONFIG_PATTERN, _FLAGS)
_ARGUMENT = re.compile(sql.ARGUMENT_PATTERN, _FLAGS)
_FALSE = re.compile(sql.FALSE_PATTERN, _FLAGS)
_IGNORED = re.compile(sql.IGNORED_SETTING_PATTERN, _FLAGS)
_SET_CONFIG = re.compile("set_config", _FLAGS)
_PUNCTUATION = re.compile(rf"[()\[\],]|{sql.DELIMITER_PATTERN}")
_PLACEHOLDER = re.compile(r"%%|%(?:\(([^)%]*)\))?[sbt]")
_SPELLING = re.compile(r'[\s"]', re.A)
_KEYWORDS = {"all": "*", "authorization": "session_authorization", "names": "client_encoding", "schema": "search_path"}
_LOWER_CASE = str.maketrans(string.ascii_uppercase, string.ascii_lowercase)
# The scanner reads at most this many characters before a parenthesis, and of an argument.
_MAX_CALL_LENGTH, _MAX_ARGUMENT_LENGTH = 64, 1024


class Assignment(NamedTuple):
    scope: Literal["local", "session", "rollback"]
    #: It is "*" for RESET ALL and ROLLBACK TO, and "" if SQL computes the name.
    name: str


def is_plain_query(text: object) -> bool:
    """Reports whether a text is one query that assigns no setting. It is much faster than a pattern."""
    return type(text) is str and text.startswith(QUERY_STARTS) and ";" not in text and "set_config" not in text.lower()


def find_assignments(text: str, executions: Sequence[Any]) -> list[Assignment]:
    """Returns the assignments of a text in their order. `executions` has the parameters of each execution."""
    if is_plain_query(text) or not _MAY_SET.search(text):
        return []
    if not (executions and _SET_CONFIG.search(text)):
        return list(_scan_text(text, ()))
    return [found for parameters in executions for found in _scan_text(*_number_placeholders(text, parameters))]


def fold_case(name: str) -> str:
    """The server folds only ASCII letters in names."""
    return name.translate(_LOWER_CASE)


def _number_placeholders(text: str, parameters: Any) -> tuple[str, Sequence[object]]:
    """Replaces psycopg's placeholders by $n. In a text that already has $n, that changes no name and no is_local."""
    if parameters is None:
        return text, ()
    keys: list[str] = []

    def number(placeholder: re.Match[str]) -> str:
        if placeholder[0] == "%%":
            return "%"
        keys.append(placeholder[1])
        return f"${len(keys)}"

    text = _PLACEHOLDER.sub(number, text)
    if isinstance(parameters, Mapping):
        return text, [parameters.get(key, "") for key in keys]
    return text, parameters if isinstance(parameters, Sequence) else ()


def _scan_text(text: str, parameters: Sequence[object]) -> Iterator[Assignment]:
    for statement in split_statements(text):
        for assignment in _scan_statement(statement, parameters):
            if not _IGNORED.match(assignment.name):
                yield assignment
            if assignment.name == "session_authorization":  # The server resets the role with the session's user.
                yield Assignment(assignment.scope, "role")


def _scan_statement(statement: str, parameters: Sequence[object]) -> Iterator[Assignment]:
    if found := _SET.match(statement):
        name = fold_case(_SPELLING.sub("", found[2]))
        yield Assignment("local" if found[1] else "session", _KEYWORDS.get(name, name))
    elif _ROLLBACK_TO.match(statement):
        yield Assignment("rollback", "*")
    elif _SET_CONFIG.search(statement):
        for name, _, is_local in _find_calls(statement):
            # An unknown is_local counts as true, so the value cannot reach another transaction.
            is_for_session = _FALSE.match(_evaluate_argument(is_local, parameters))
            yield Assignment("session" if is_for_session else "local", fold_case(_evaluate_argument(name, parameters)))


def _find_calls(statement: str) -> Iterator[list[str]]:
    """Yields the three arguments of each call of set_config. A long argument is empty."""
    # For each open bracket: if it begins a call, the positions of its parenthesis and its commas.
    brackets: list[list[int] | None] = []
    at = 0
    while mark := _PUNCTUATION.search(statement, at):
        start, at = mark.span()
        if mark[0] in ("(", "["):
            brackets.append([start] if _CALL.search(statement, max(start - _MAX_CALL_LENGTH, 0), start) else None)
        elif mark[0] == ",":
            if brackets and brackets[-1]:
                brackets[-1].append(start)
        elif mark[0] not in (")", "]"):
            at = skip_quoted(statement, at, mark[0])
        elif brackets and (starts := brackets.pop()) and len(starts) == 3:
            bounds = zip(starts, [*starts[1:], start])
            yield [
                statement[left + 1 : right] if right - left - 1 <= _MAX_ARGUMENT_LENGTH else ""
                for left, right in bounds
            ]


def _evaluate_argument(argument: str, parameters: Sequence[object]) -> str:
    """Returns the text of a constant or a bound parameter, and "" for any other expression."""
    found = _ARGUMENT.match(argument)
    if not (found and found[3]):
        return (found[1] or found[2] or "") if found else ""
    value = parameters[int(found[3]) - 1] if 0 < int(found[3]) <= len(parameters) else ""
    return str.__str__(value) if isinstance(value, str) else str(value)  # str() gives the name of an Enum's member.
