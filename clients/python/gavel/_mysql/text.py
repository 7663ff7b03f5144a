"""Classifies the program's statements. Unlike PostgreSQL, these servers send no command tags."""

from __future__ import annotations

import io
import re
from collections.abc import Iterable, Iterator

from . import branch_sql as sql


def compile_pattern(pattern: str) -> re.Pattern[str]:
    """Takes a generated pattern."""
    return re.compile(pattern, re.I | re.S)


_PREFIX, _CONDITIONAL, ROLLBACK_TO = map(compile_pattern, (sql.PREFIX, sql.CONDITIONAL, sql.ROLLBACK_TO))
_RULES = [(effect, compile_pattern(pattern)) for effect, pattern in sql.RULES]
_SKIPPED = {True: re.compile(sql.SKIPPED_BY_MARIADB), False: re.compile(sql.SKIPPED_BY_MYSQL)}
_SIMPLE_START = re.compile(r"\s*(?:SELECT|INSERT|UPDATE|DELETE)\b", re.I)
# The content of an executable comment counts as SQL.
_DELIMITER = re.compile(
    r""";|'[^'\\]*'(?!')|'|"\w+"(?!")|"|`[^`]*`|/\*M?!\d*|\*/(?!\*)|/\*.*?(?:\*/|$)|#[^\n]*|--(?=\s)[^\n]*""", re.S
)
# The matcher needs memory for each repetition of a group, so a literal with escapes is read in pieces.
_LITERAL_PIECES = {quote: re.compile(rf"(?:[^{quote}\\]+|\\.?|{quote}{quote}){{1,256}}", re.S) for quote in "'\""}

BEGIN = re.compile(r"BEGIN(?:\s+WORK)?$|START\s+TRANSACTION\b", re.I)
END = re.compile(rf"(?!{sql.ROLLBACK_TO})(?:COMMIT|ROLLBACK)\b", re.I)
READS_COUNT = re.compile(r"\b(?:ROW_COUNT|FOUND_ROWS)\s*\(\s*\)", re.I)
PASSES_COUNT = re.compile(rf"(?:CALL|EXECUTE)\b.*{READS_COUNT.pattern}", re.I | re.S)
#: The statement reads facts about the previous statement, which a statement of gavel would replace.
READS_DIAGNOSTICS = re.compile(
    r"\bROW_COUNT\s*\(|^GET\b|^SHOW\b.*\b(?:WARNINGS|ERRORS)\b|@@[\w.]*(?:warning|error)_count", re.I
)
#: MariaDB's SET STATEMENT can run any statement.
SET = re.compile(r"SET\b(?!\s+STATEMENT\b)", re.I)
NEXT_MODE = re.compile(r"SET\s+(?:TRANSACTION|@@(?:tx|transaction)_(?:isolation|read_only))\b", re.I)
_KEEPS_NEXT_MODE = re.compile(r"(?:SET|USE)\b", re.I)
SESSION_MODE = re.compile(
    r"SET\s(?:\s*(?:SESSION|LOCAL)\s+TRANSACTION|.*\b(?:tx|transaction)_isolation\s*:?=)", re.I | re.S
)
#: The semicolons after it may belong to the body of a stored program.
DEFINES_PROGRAM = re.compile(r"(?:CREATE|ALTER)\b[^(]*\b(?:PROCEDURE|FUNCTION|TRIGGER|EVENT|PACKAGE)\b", re.I)


def split_text(text: str, is_mariadb: bool | None = None) -> list[str]:
    """Returns the statements of a text. Literals and comments are removed if they could hide a statement's kind."""
    if ";" not in text and _SIMPLE_START.match(text):
        return [text]
    if is_mariadb is not None:
        text = _SKIPPED[is_mariadb].sub("/* ", text)
    return list(filter(None, _scan_statements(text)))


def strip_text(text: str, is_mariadb: bool) -> str:
    """Returns a text without comments, and with empty literals."""
    return ";".join(_scan_statements(_SKIPPED[is_mariadb].sub("/* ", text)))


def _trim_prefix(statement: str) -> str:
    prefix = _PREFIX.match(statement)
    return statement[prefix.end() :] if prefix else statement


def find_effect(statements: Iterable[str]) -> int:
    """Returns the greatest effect of the statements, such as `sql.ENDS`."""
    greatest, limit = sql.PLAIN, sql.XA
    for statement in map(_trim_prefix, statements):
        for effect, pattern in _RULES:
            if pattern.match(statement):
                greatest = max(greatest, min(effect, limit))
                break
        if greatest >= sql.HIDES and _CONDITIONAL.match(statement):
            limit = sql.CALLS
    return greatest


def is_plain(statement: str) -> bool:
    return find_effect([statement]) == sql.PLAIN


def _scan_statements(text: str) -> Iterator[str]:
    statement, at = io.StringIO(), 0
    while mark := _DELIMITER.search(text, at):
        statement.write(text[at : mark.start()])
        at, token = mark.end(), mark[0]
        if token == ";":
            yield statement.getvalue().strip()
            statement = io.StringIO()
        elif pieces := _LITERAL_PIECES.get(token):
            while piece := pieces.match(text, at):
                at = piece.end()
            at += 1
            statement.write("''")
        else:
            statement.write(token if token[0] in '`"' else "''" if token[0] == "'" else " ")
    statement.write(text[at:])
    yield statement.getvalue().strip()


def update_next_modes(modes: tuple[str, ...], text: str, statements: list[str]) -> tuple[str, ...]:
    """Returns the SET TRANSACTION statements that await their transaction after a text. `modes` is the state before."""
    for statement in statements:
        if NEXT_MODE.match(statement):  # Only the text has the literals. Other assignments must not be repeated.
            modes = (*modes, text if len(statements) == 1 and "," not in text else statement)
        elif modes and (not _KEEPS_NEXT_MODE.match(statement) or SESSION_MODE.match(statement)):
            modes = ()
    return modes


def fill_text(template: str, *literals: object) -> str:
    return re.sub(r"\$(\d)", lambda match: str(literals[int(match[1]) - 1]), template)
