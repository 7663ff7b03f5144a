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
#: MariaDB's SET STATEMENT can run any statement.
SET = re.compile(r"SET\b(?!\s+STATEMENT\b)", re.I)
_NEXT_MODE = re.compile(r"SET\s+(?:TRANSACTION|@@(?:tx|transaction)_(?:isolation|read_only))\b", re.I)
_KEEPS_NEXT_MODE = re.compile(r"(?:SET|USE)\b", re.I)
SESSION_MODE = re.compile(
    r"SET\s(?:\s*(?:SESSION|LOCAL)\s+TRANSACTION|.*\b(?:tx|transaction)_isolation\s*:?=)", re.I | re.S
)
XA = re.compile(r"XA\b", re.I)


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


def leaves_next_mode(statements: list[str], has_mode: bool) -> bool:
    """Reports whether a SET TRANSACTION awaits its transaction after the statements. `has_mode` is the state before."""
    for statement in statements:
        is_kept = has_mode and _KEEPS_NEXT_MODE.match(statement) and not SESSION_MODE.match(statement)
        has_mode = bool(is_kept or _NEXT_MODE.match(statement))
    return has_mode


def fill_text(template: str, *literals: object) -> str:
    return re.sub(r"\$(\d)", lambda match: str(literals[int(match[1]) - 1]), template)
