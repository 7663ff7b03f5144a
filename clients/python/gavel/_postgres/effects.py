"""Finds the effects that a text shows. The patterns serve MySQL too."""

from __future__ import annotations

import functools
import io
import re
from collections.abc import Callable, Iterator

from .._branch.effects import HIDDEN_LOCKS, Effect, Effects
from . import branch_sql as sql
from .opening import QUERY_STARTS, Lead, skip_quoted, split_statements

_FLAGS = re.I | re.A
_DO = re.compile(sql.DO_PATTERN, _FLAGS)
_LOCK = re.compile(sql.LOCK_PATTERN, _FLAGS)
_PROCEDURE = re.compile(sql.PROCEDURE_PATTERN, _FLAGS)
_ADVISORY = re.compile(sql.ADVISORY_PATTERN, _FLAGS)
_WRITE = re.compile(sql.WRITE_PATTERN, _FLAGS)
_UPSERT = re.compile(sql.UPSERT_PATTERN, _FLAGS)
_TEMPORARY = re.compile(sql.TEMPORARY_PATTERN, _FLAGS)
_CURSOR = re.compile(sql.CURSOR_PATTERN, _FLAGS)
_CONSTRAINTS = re.compile(sql.CONSTRAINTS_PATTERN, _FLAGS)
_CONFIGURE = re.compile(sql.CONFIGURE_PATTERN, _FLAGS)
_RECALL = re.compile(sql.RECALL_PATTERN, _FLAGS)
_WORD = re.compile(sql.WORD_PATTERN, _FLAGS)
_DELIMITER = re.compile(sql.DELIMITER_PATTERN)
_COMMENT = re.compile(r"--[^\n]*|/\*.*?\*/", re.S)
_MAY_NEED_CLEANUP = re.compile("temp|constraints", _FLAGS)
_CLAUSES = {"drop": "drops", "delete": "empties", "": "keeps"}
# The cache keeps many short texts, and a few long ones, such as the batches of an INSERT.
_MAX_SHORT_LENGTH, _MAX_CACHED_LENGTH = 4096, 1 << 18


def scan_postgres(text: str) -> Effects:
    if len(text) <= _MAX_SHORT_LENGTH:
        return _scan_short(text)
    return _scan_long(text) if len(text) <= _MAX_CACHED_LENGTH else _scan_text(text)


def scan_mysql(code: str) -> Effects:
    """Takes a text without comments, whose literals are empty."""
    effects = _scan_code(code)
    more = {HIDDEN_LOCKS} if _PROCEDURE.search(code) else set()
    if any((found[1] or "").lower() != "autocommit" for found in _CONFIGURE.finditer(code)):
        more.add(Effect("configures"))
    return effects._replace(found=effects.found | more)


def may_need_cleanup(query: object, lead: Callable[[], Lead]) -> bool:
    """Reports whether a call may create a temporary table or set constraints. It is much faster than a scan."""
    text = query if type(query) is str else lead().text
    return (";" in text or not text.startswith(QUERY_STARTS)) and _MAY_NEED_CLEANUP.search(text) is not None


def _scan_text(text: str) -> Effects:
    statements = list(split_statements(text))
    effects = _scan_code(";".join(_COMMENT.sub(" ", s) if _DO.match(s) else _empty_literals(s) for s in statements))
    return effects._replace(found=effects.found | {Effect("sets")}) if any(map(_DO.match, statements)) else effects


_scan_short = functools.lru_cache(maxsize=1024)(_scan_text)
_scan_long = functools.lru_cache(maxsize=8)(_scan_text)


def _empty_literals(statement: str) -> str:
    code, at = io.StringIO(), 0
    while mark := _DELIMITER.search(statement, at):
        end = skip_quoted(statement, mark.end(), mark[0])
        code.write(statement[at:end] if mark[0] == '"' else statement[at : mark.start()] + "''")
        at = end
    code.write(statement[at:])
    return code.getvalue()


def _scan_code(code: str) -> Effects:
    words, calls = set(), set()
    for word in _WORD.finditer(code):
        words.add(word[1])
        if word[2]:
            calls.add(word[1])
    written = {write[2] for write in _WRITE.finditer(code) if write[2]}
    return Effects(
        frozenset(_find_effects(code)), *(frozenset(map(_to_key, names)) for names in (words, calls, written))
    )


def _find_effects(code: str) -> Iterator[Effect]:
    for kind, pattern in ("locks", _LOCK), ("constraints", _CONSTRAINTS), ("recalls", _RECALL):
        if pattern.search(code):
            yield Effect(kind)
    for lock in _ADVISORY.finditer(code):
        yield Effect("advises", "" if lock[1] else "session")
    is_upsert = _UPSERT.search(code)
    for write in _WRITE.finditer(code):
        if is_upsert or not write[1]:
            yield Effect("changes", _to_key(write[2] or ""))
    for table in _TEMPORARY.finditer(code):
        yield Effect(_CLAUSES[(table[2] or "").lower()], _to_key(table[1]))
    for cursor in _CURSOR.finditer(code):
        yield Effect("cursor", _to_key(cursor[1]))


def _to_key(name: str) -> str:
    return name.strip('"`').lower()
