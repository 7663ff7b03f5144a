"""Classifies the program's statements. Unlike PostgreSQL, these servers send no command tags."""

from __future__ import annotations

import io
import re
from collections.abc import Iterator

from .branch_sql import PLAIN_WORDS

_ROLLBACK_TO = r"ROLLBACK(?:\s+WORK)?\s+TO"
_SIMPLE_START = re.compile(r"\s*(?:SELECT|INSERT|UPDATE|DELETE)\b", re.I)
# The content of an executable comment counts as SQL.
_DELIMITER = re.compile(r""";|'[^'\\]*'(?!')|'|"|`[^`]*`|/\*M?!\d*|/\*.*?(?:\*/|$)|#[^\n]*|--(?=\s)[^\n]*""", re.S)
# The matcher needs memory for each repetition of a group, so a literal with escapes is read in pieces.
_LITERAL_PIECES = {quote: re.compile(rf"(?:[^{quote}\\]+|\\.?|{quote}{quote}){{1,256}}", re.S) for quote in "'\""}

#: The statement cannot commit. Django's loaddata sends the SET.
PLAIN = re.compile(rf"[(\s]*(?:{PLAIN_WORDS}|{_ROLLBACK_TO})\b|SET foreign_key_checks=[01]$", re.I)
ROLLBACK_TO = re.compile(rf"{_ROLLBACK_TO}\b", re.I)
BEGIN = re.compile(r"BEGIN(?:\s+WORK)?$|START\s+TRANSACTION\b", re.I)
END = re.compile(rf"(?!{_ROLLBACK_TO}\b)(?:COMMIT|ROLLBACK)\b", re.I)
#: The statement may run a handler for errors.
PROGRAM = re.compile(r"(?:CALL|EXECUTE|BEGIN)\b", re.I)
PASSES_COUNT = re.compile(r"(?:CALL|EXECUTE)\b.*\b(?:ROW_COUNT|FOUND_ROWS)\s*\(\s*\)", re.I | re.S)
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
XA = re.compile(r"XA\b", re.I)

_WITH_SETTINGS = r"(?:SET\s+STATEMENT\b.*?\bFOR\s+)?"
_COMMITTING_SET = r"SET\b(?:\s+(?:PASSWORD|DEFAULT\s+ROLE)\b|.*(?<![\w$])autocommit\s*:?=(?!\s*(?:0|OFF)\b))"
_SESSION_ONLY = (
    rf"(?!{_COMMITTING_SET})SET\b(?!\s+STATEMENT\b)"
    rf"|(?:USE|PREPARE|DEALLOCATE|DROP\s+PREPARE|GET|KILL|{_ROLLBACK_TO})\b"
)
_TEMPORARY_DDL = r"(?:CREATE(?:\s+OR\s+REPLACE)?|DROP)\s+TEMPORARY\s+TABLES?\b"
CANNOT_COMMIT = re.compile(
    rf"{_WITH_SETTINGS}(?:[(\s]*(?:{PLAIN_WORDS}|LOAD\s+(?:DATA|XML))\b|{_SESSION_ONLY}|{_TEMPORARY_DDL})", re.I | re.S
)
#: Outside XA, the server runs the statement, and commits first.
COMMITS = re.compile(
    rf"{_WITH_SETTINGS}(?:{_COMMITTING_SET}|(?!{_TEMPORARY_DDL}|DROP\s+PREPARE\b)(?:ALTER|CREATE|DROP|RENAME|TRUNCATE"
    r"|GRANT|REVOKE|LOCK|FLUSH|RESET|CHECK|OPTIMIZE|REPAIR|ANALYZE(?:\s+\w+)?\s+TABLES?|(?:UN)?INSTALL|CACHE"
    r"|LOAD\s+INDEX|BACKUP|CHANGE|START|STOP)\b)",
    re.I | re.S,
)
#: The semicolons after it may belong to the body of a stored program.
DEFINES_PROGRAM = re.compile(r"(?:CREATE|ALTER)\b[^(]*\b(?:PROCEDURE|FUNCTION|TRIGGER|EVENT|PACKAGE)\b", re.I)


def split_text(text: str) -> list[str]:
    """Returns the statements of a text. Quotes and comments are removed if they could hide a statement's kind."""
    if ";" not in text and _SIMPLE_START.match(text):
        return [text]
    return list(filter(None, _scan_statements(text)))


def _scan_statements(text: str) -> Iterator[str]:
    statement, at = io.StringIO(), 0
    while mark := _DELIMITER.search(text, at):
        statement.write(f"{text[at : mark.start()]} ")
        at, token = mark.end(), mark[0]
        if token == ";":
            yield statement.getvalue().strip()
            statement = io.StringIO()
        elif pieces := _LITERAL_PIECES.get(token):
            while piece := pieces.match(text, at):
                at = piece.end()
            at += 1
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
