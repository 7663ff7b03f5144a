"""Notices when a statement has changed the variables or the database of another open session.

The server's values decide, so a session may change a variable and restore it. A lone session sends nothing more.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass, field

from .._branch.helpers import Helper
from .text import SET

_ASSIGNMENT = re.compile(r"(?:^SET|,)\s*(?:SESSION\s+|LOCAL\s+|@@(?:SESSION\.|LOCAL\.)?)?(@?\w+)\s*:?=", re.I | re.A)
_USER_VARIABLE = re.compile(r"(?<!@)@\w+", re.A)
# A query can assign a user variable, and so can a procedure with an OUT parameter.
_MAY_ASSIGN = re.compile(r":=|\bINTO\s*@|^(?:CALL|EXECUTE|GET|LOAD)\b", re.I)
# The statements without an assignment, each with an expression for the value that it changes.
_OTHER_FORMS = (
    (re.compile(r"USE\b", re.I), "DATABASE()"),
    (re.compile(r"SET\s+ROLE\b", re.I), "CURRENT_ROLE()"),
    (re.compile(r"SET\s+(?:NAMES|CHARSET|CHARACTER)\b", re.I), "@@collation_connection"),
)


@dataclass
class _Session:
    #: The expressions that the session has assigned.
    assigned: set[str] = field(default_factory=set)
    #: The value that each expression had before another session assigned it.
    expected: dict[str, str] = field(default_factory=dict)


class Variables:
    """The state of one branch. The caller must hold the connection."""

    def __init__(self) -> None:
        self._sessions: dict[Helper, _Session] = {}

    def admit(self, session: Helper | None, statements: list[str], read_value: Callable[[str], str]) -> str | None:
        """Records a text before it is sent. Returns an expression that other code has changed for its session, if any.

        A user variable counts only if the session has set or names it, because most are temporary values.
        """
        self._sessions = {helper: state for helper, state in self._sessions.items() if helper.scope}
        own = self._sessions.setdefault(session, _Session()) if session else _Session()
        assigned = [expression for statement in statements for expression in _list_assigned(statement)]
        named = _USER_VARIABLE.findall(";".join(statements).lower()) if own.expected else []
        for expression, value in list(own.expected.items()):
            if expression in assigned and named.count(expression) <= assigned.count(expression):
                del own.expected[expression]
            elif not _USER_VARIABLE.match(expression) or expression in own.assigned or expression in named:
                if read_value(expression) != value:
                    return expression
                del own.expected[expression]
        own.assigned.update(assigned)
        hidden = _USER_VARIABLE.findall(";".join(filter(_MAY_ASSIGN.search, statements)).lower())
        for expression in *assigned, *hidden:
            if others := [s for s in self._sessions.values() if s is not own and expression not in s.expected]:
                value = read_value(expression)
                for other in others:
                    other.expected[expression] = value
        return None


def _list_assigned(statement: str) -> list[str]:
    names = [name.lower() for name in _ASSIGNMENT.findall(statement)] if SET.match(statement) else []
    variables = [name if name[0] == "@" else f"@@{name}" for name in names if name != "autocommit"]
    return [*variables, *(expression for form, expression in _OTHER_FORMS if form.match(statement))]
