"""The first statements of a branch, up to the one that would take its snapshot.

The guard's cursor takes the snapshot, but SET TRANSACTION and LOCK TABLE must come before that. They change no data,
so they may run without the cursor. This module finds them at the start of a text;
docs/internals/clients.md has the rules.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field

_TOKEN = re.compile(
    r"""; | --[^\n\r]* | /\* | "[^"]*"? | '[^']*'?
    | (?<![\w$]) (?: [Ee]'(?:[^'\\]|\\.|'')*'? | (\$(?!\d)\w*\$) .*? (?:\1|\Z) )""",
    re.S | re.X,
)
_COMMENT_MARK = re.compile(r"/\*|\*/|\Z")
_LEAD = re.compile(r"(?:SET|RESET|SHOW|LOCK|BEGIN|START|SAVEPOINT|RELEASE|ROLLBACK(?:\s+\w+)?\s+TO|FETCH|MOVE)\b", re.I)
_QUERY = re.compile(r"\s*(?:SELECT|INSERT|UPDATE|DELETE|WITH)\b", re.I)
_LOCK = re.compile(r"LOCK\b", re.I)
_MODE = re.compile(r"(?:SET|RESET|BEGIN|START)\b[^']*\b(?:TRANSACTION|ISOLATION|DEFERRABLE|WRITE)", re.I)
_SAVEPOINT = re.compile(r"SAVEPOINT\b", re.I)
_SHOW = re.compile(r"SHOW\b", re.I)
_FETCH = re.compile(r"(?:FETCH|MOVE)\b", re.I)
_ONCE = re.compile(r"(?:SAVEPOINT|RELEASE|ROLLBACK|FETCH|MOVE)\b|[^']*(?:DEFERRABLE|TRANSACTION\s+SNAPSHOT)", re.I)
_END = re.compile(r"(?:COMMIT|END|PREPARE\s+TRANSACTION|ABORT|ROLLBACK(?!(?:\s+\w+)?\s+TO\b))\b", re.I)
_ROLLBACK = re.compile(r"\bROLLBACK\b", re.I)

TOO_LATE = (
    "SET TRANSACTION, and LOCK TABLE above READ COMMITTED, must come before the snapshot that `join` takes: send them "
    "first, or before `join`"
)
UNGUARDED = (
    "SET TRANSACTION, and LOCK TABLE above READ COMMITTED, must come before the snapshot that `join` takes: send them "
    "before `join`, or connect with connection_factory=gavel.psycopg2.Connection"
)


def _split(text: str) -> Iterator[str]:
    """Yields the statements of a text, without comments."""
    parts: list[str] = []
    at = 0
    while token := _TOKEN.search(text, at):
        parts.append(text[at : token.start()])
        at, depth = token.end(), int(token[0] == "/*")
        while depth and (mark := _COMMENT_MARK.search(text, at)):
            at, depth = mark.end(), {"/*": depth + 1, "*/": depth - 1, "": 0}[mark[0]]
        if token[0] == ";":
            yield "".join(parts).strip()
            parts = []
        else:
            parts.append(" " if token[0][0] in "-/" else token[0])
    yield "".join([*parts, text[at:]]).strip()


@dataclass
class Lead:
    """The statements at the start of a text that take no snapshot. The default is that of a query."""

    text: str = ""
    statements: list[str] = field(default_factory=list)
    #: A statement that takes the snapshot follows.
    has_query: bool = True
    #: No placeholder keeps the statements from being sent again.
    is_literal: bool = True

    @property
    def locks(self) -> bool:
        return any(map(_LOCK.match, self.statements))

    @property
    def sets_mode(self) -> bool:
        return any(map(_MODE.match, self.statements))

    @property
    def has_savepoint(self) -> bool:
        return any(map(_SAVEPOINT.match, self.statements))

    @property
    def reads_name(self) -> bool:
        """The text may read application_name, or keep it for a rollback to a savepoint."""
        return self.has_query or self.has_savepoint or any(map(_SHOW.match, self.statements))

    @property
    def may_roll_back(self) -> bool:
        return _ROLLBACK.search(self.text) is not None

    def before_cursor(self, *, is_nested: bool) -> list[str] | None:
        """Returns what must run before the cursor is declared for the text, or None if the text goes without it.

        Within a savepoint the program may recover from an error, so that must be the error of its own text.
        """
        if not self.has_query:
            return None
        ends = [i + 1 for i, text in enumerate(self.statements) if _LOCK.match(text) or _MODE.match(text)]
        early = self.statements[: max(ends, default=0)]
        if not early or (self.is_literal and not is_nested and not any(map(_ONCE.match, early))):
            return early
        return [] if any(map(_END.match, _split(self.text))) else None


def read_lead(text: str, *, has_placeholders: bool = False) -> Lead:
    if _QUERY.match(text):
        return Lead(text)
    lead = Lead(text, has_query=False)
    for statement in filter(None, _split(text)):
        if not _LEAD.match(statement):
            lead.has_query = True
            break
        lead.statements.append(statement)
        lead.is_literal &= not (has_placeholders and "%" in statement)
    return lead


@dataclass
class Opening:
    #: The statements have the same effect as all that the transaction has done.
    can_restart: bool
    #: The transaction has run no query of the program.
    has_only_leads: bool = False
    statements: list[str] = field(default_factory=list)
    #: The last text has failed. Beginning again would hide that.
    has_failed: bool = False

    def add(self, lead: Lead, *, has_failed: bool) -> None:
        self.has_failed = has_failed
        self.has_only_leads &= not lead.has_query
        # A rollback to an earlier savepoint undoes all of a text that has failed. It does not move a cursor back.
        if not has_failed:
            self.statements += [text for text in lead.statements if not _FETCH.match(text)]
        self.can_restart &= lead.is_literal and not lead.has_query and not (has_failed and lead.has_savepoint)
