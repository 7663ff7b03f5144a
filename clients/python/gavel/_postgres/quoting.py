"""Puts values into SQL texts. Literals work with every driver and pooler, and in a text of several statements."""

from __future__ import annotations

import functools
import re

_NEEDS_ESCAPE = re.compile(r"[^\w ./-]", re.ASCII)


def literal(text: str) -> str:
    """Quotes text. No character is left that a driver could take for a parameter, whatever the session's settings."""
    if not _NEEDS_ESCAPE.search(text):
        return f"'{text}'"
    return "E'" + _NEEDS_ESCAPE.sub(lambda m: f"\\U{ord(m[0]):08x}", text) + "'"


def expression(text: str) -> str:
    """Is `literal` for any text, where SQL takes an expression. A SQL_ASCII database refuses escapes beyond ASCII."""
    if text.isascii():
        return literal(text)
    decoded = f"pg_catalog.convert_from(pg_catalog.decode('{text.encode().hex()}', 'hex'), 'UTF8')"
    # With the collation that convert_from gives it, a comparison would not use the index of a column.
    return f'({decoded} COLLATE pg_catalog."default")'


def substitute(template: str, *expressions: str) -> str:
    """Replaces $1, $2 and so on by SQL expressions."""
    return _to_format(template).format(None, *expressions)


class Filled(str):
    """A statement that keeps its parts, so a driver can use a cached plan."""

    template: str
    literals: list[str]


def fill(template: str, *values: str) -> Filled:
    """Replaces $1, $2 and so on by string literals."""
    literals = list(map(literal, values))
    statement = Filled(substitute(template, *literals))
    statement.template, statement.literals = template, literals
    return statement


@functools.cache
def _to_format(template: str) -> str:
    return re.sub(r"\$(\d)", r"{\1}", template.replace("{", "{{").replace("}", "}}"))
