"""The first statements of a branch, up to the one that would take its snapshot.

The guard's cursor takes the snapshot, but SET TRANSACTION and LOCK TABLE must come before that. They change no data,
so they may run without the cursor, and they may run twice. This module finds them at the start of a text.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field

_COMMENT = r"--[^\n\r]*(?![^\n\r])|/\*(?:[^*/]|\*(?!/)|/(?!\*))*\*/"
_GAP = re.compile(rf"(?:[\s;]|{_COMMENT})*")
# The first words of statements that take no snapshot. The guard must not be set within a savepoint.
_WORD = re.compile(r"(?:(SET|RESET|SHOW|LOCK|BEGIN|START)|SAVEPOINT|RELEASE|ROLLBACK|FETCH|MOVE)\b", re.I)
# It matches only if the end is certain: there is no nested comment, dollar sign or backslash before a quote.
_STATEMENT = re.compile(rf"""(?:[^;'"$/-]|{_COMMENT}|-(?!-)|/(?!\*)|"[^"]*"|'(?:[^'\\]|\\[^'])*')*(?=;|\Z)""")
_LOCK = re.compile(r"\bLOCK\b", re.I)
_MODE = re.compile(r"(?:SET|RESET|BEGIN|START)\b.*\b(?:TRANSACTION|ISOLATION|DEFERRABLE|WRITE)", re.I | re.S)

TOO_LATE = (
    "SET TRANSACTION, and LOCK TABLE above READ COMMITTED, must come before the snapshot that `join` takes: send them "
    "alone and before any savepoint, or before `join`"
)
UNGUARDED = (
    "SET TRANSACTION, and LOCK TABLE above READ COMMITTED, must come before the snapshot that `join` takes: send them "
    "before `join`, or connect with connection_factory=gavel.psycopg2.Connection and send them before any savepoint"
)


@dataclass
class Lead:
    """The statements at the start of a text that take no snapshot. The default is that of a query."""

    #: Those that can be repeated, up to the first that cannot.
    statements: list[str] = field(default_factory=list)
    #: The text has nothing but these.
    is_whole: bool = False
    #: A statement that takes the snapshot follows.
    has_query: bool = True
    #: A LOCK TABLE may follow a statement that cannot be repeated.
    locks_late: bool = False

    @property
    def locks(self) -> bool:
        return any(map(_LOCK.match, self.statements))

    @property
    def sets_mode(self) -> bool:
        return any(map(_MODE.match, self.statements))

    @property
    def early(self) -> list[str]:
        """The statements up to the last one that must come before the snapshot."""
        ends = [i + 1 for i, text in enumerate(self.statements) if _LOCK.match(text) or _MODE.match(text)]
        return self.statements[: max(ends, default=0)]


def read_lead(text: str, *, has_placeholders: bool = False) -> Lead:
    """Returns the lead of a text. A statement with a placeholder cannot be repeated."""
    lead, at = Lead(is_whole=True, has_query=False), 0
    while (gap := _GAP.match(text, at)) and (at := gap.end()) < len(text):
        word = _WORD.match(text, at)
        statement = word and _STATEMENT.match(text, at)
        if not word or not statement:
            lead.is_whole, lead.has_query = False, not word and not text.startswith("/*", at)
            lead.locks_late |= not lead.has_query and _LOCK.search(text, at) is not None
            break
        lead.is_whole &= word[1] is not None and not (has_placeholders and "%" in statement[0])
        if lead.is_whole:
            lead.statements.append(f"{statement[0]}\n")  # It may end with a comment.
        else:
            lead.locks_late |= _LOCK.match(statement[0]) is not None
        at = statement.end()
    return lead


@dataclass
class Opening:
    #: The statements are all that the transaction has done.
    can_restart: bool
    statements: list[str] = field(default_factory=list)

    def add(self, lead: Lead, *, has_failed: bool) -> None:
        self.statements += lead.statements
        self.can_restart &= lead.is_whole and not has_failed
