"""The first statements of a branch, up to the one that would take its snapshot.

The guard's cursor takes the snapshot, but SET TRANSACTION and LOCK TABLE must come before that. They change no data,
so they may run without the cursor. This module finds them at the start of a text;
docs/internals/clients.md has the rules.
"""

from __future__ import annotations

import io
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from . import branch_sql as sql

_DELIMITER = re.compile(sql.DELIMITER_PATTERN)
_ESCAPED = re.compile(sql.ESCAPED_PATTERN)
_COMMENT_MARK = re.compile(r"/\*|\*/|\Z")
_LEAD = re.compile(sql.LEAD_PATTERN, re.I)
_QUERY = re.compile(sql.QUERY_PATTERN, re.I)
_PASSIVE = re.compile(sql.PASSIVE_PATTERN, re.I)
_MODE = re.compile(sql.MODE_PATTERN, re.I)
_SERIALIZABLE = re.compile(sql.SERIALIZABLE_PATTERN, re.I)
_EXCLUSIVE = re.compile(sql.EXCLUSIVE_PATTERN, re.I)
_FETCH = re.compile(sql.FETCH_PATTERN, re.I)
_END = re.compile(sql.END_PATTERN, re.I)
_ONCE = re.compile(f"{sql.ONCE_PATTERN}|{sql.ONCE_MODE_PATTERN}", re.I)
_LOCK = re.compile(r"LOCK\b", re.I)
_SAVEPOINT = re.compile(r"SAVEPOINT\b", re.I)
_SHOW = re.compile(r"SHOW\b", re.I)
_ROLLBACK = re.compile(r"\bROLLBACK\b", re.I)

#: The usual texts of an ORM.
QUERY_STARTS = ("SELECT ", "INSERT ", "UPDATE ", "DELETE ")

LATE_LOCK = "LOCK TABLE at %s follows the snapshot, so the transaction may read stale rows of the locked table; %s"
TOO_LATE = (
    "SET TRANSACTION, and LOCK TABLE above READ COMMITTED, must come before the snapshot that `join` takes: send them "
    "first, or before `join`"
)
UNGUARDED = (
    "SET TRANSACTION, and LOCK TABLE above READ COMMITTED, must come before the snapshot that `join` takes: send them "
    "before `join`, or connect with connection_factory=gavel.psycopg2.Connection"
)


def split_statements(text: str) -> Iterator[str]:
    """Yields the statements of a text, without comments."""
    statement, copied, at = io.StringIO(), 0, 0
    while mark := _DELIMITER.search(text, at):
        at = mark.end()
        if text[mark.start()] not in ";/-":
            at = skip_quoted(text, at, mark[0])
            continue
        statement.write(text[copied : mark.start()])
        if mark[0] == ";":
            yield statement.getvalue().strip()
            statement = io.StringIO()
        elif mark[0] == "/*":
            at = _skip_comment(text, at)
            statement.write(" ")
        copied = at
    statement.write(text[copied:])
    yield statement.getvalue().strip()


def _skip_comment(text: str, at: int) -> int:
    depth = 1
    while depth and (mark := _COMMENT_MARK.search(text, at)):
        at, depth = mark.end(), depth + (1 if mark[0] == "/*" else -1)
    return at


def skip_quoted(text: str, at: int, quote: str) -> int:
    if quote in ("E'", "e'"):
        quote = "'"
        while part := _ESCAPED.match(text, at):
            at = part.end()
    end = text.find(quote, at)
    return len(text) if end < 0 else end + len(quote)


@dataclass
class Lead:
    """The statements at the start of a text that take no snapshot. The default is that of a query."""

    text: str = ""
    statements: list[str] = field(default_factory=list)
    #: A statement that takes the snapshot follows.
    has_query: bool = True
    #: No placeholder keeps the statements from being sent again.
    is_literal: bool = True
    #: The parameters of each execution of the text, as far as they are known.
    executions: Sequence[object] = ()

    @property
    def locks(self) -> bool:
        return any(map(_LOCK.match, self.statements))

    @property
    def sets_mode(self) -> bool:
        return any(map(_MODE.match, self.statements))

    @property
    def sets_serializable(self) -> bool:
        return any(map(_SERIALIZABLE.match, self.statements))

    @property
    def assigns_number(self) -> bool:
        """A lock is ACCESS EXCLUSIVE, so it assigns the transaction's number."""
        return any(map(_EXCLUSIVE.match, self.statements))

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

    @property
    def ends_transaction(self) -> bool:
        if ";" not in self.text and self.text.startswith(QUERY_STARTS):
            return False
        return any(map(_END.match, split_statements(self.text)))

    @property
    def is_begin(self) -> bool:
        return not self.has_query and len(self.statements) == 1 and self.text.startswith("BEGIN")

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
        return [] if self.ends_transaction else None


def read_lead(text: str, *, has_placeholders: bool = False) -> Lead:
    if _QUERY.match(text):
        return Lead(text)
    lead = Lead(text, has_query=False)
    for statement in filter(None, split_statements(text)):
        if not _LEAD.match(statement):
            lead.has_query = True
            break
        lead.statements.append(statement)
        lead.is_literal &= not (has_placeholders and "%" in statement)
    return lead


def list_executions(parameters: object, *, is_batch: bool) -> Sequence[object]:
    """Returns `Lead.executions` for the parameters of a call. An iterator must be left to the driver."""
    if not is_batch:
        return (parameters,)
    return parameters if isinstance(parameters, (list, tuple)) else ()


@dataclass
class Opening:
    #: The statements have the same effect as all that the transaction has done.
    can_restart: bool
    #: The transaction has run no query of the program.
    has_only_leads: bool = False
    statements: list[str] = field(default_factory=list)
    #: The last text has failed. Beginning again would hide that.
    has_failed: bool = False
    #: The branch has run a passive statement, such as NOTIFY. No later LOCK TABLE is refused.
    has_passive: bool = False

    def cut_at_passive(self, lead: Lead) -> Lead:
        """Returns the lead that a text has if a passive statement counts as a query."""
        for i, statement in enumerate(lead.statements):
            if self.has_passive or _PASSIVE.match(statement):
                return Lead(lead.text, lead.statements[:i])
        return lead

    def add(self, lead: Lead, *, has_failed: bool) -> None:
        self.has_passive |= any(map(_PASSIVE.match, lead.statements))
        self.has_failed = has_failed
        self.has_only_leads &= not lead.has_query
        # A rollback to an earlier savepoint undoes all of a text that has failed. It does not move a cursor back.
        if not has_failed:
            self.statements += [text for text in lead.statements if not _FETCH.match(text)]
        self.can_restart &= lead.is_literal and not lead.has_query and not (has_failed and lead.has_savepoint)
