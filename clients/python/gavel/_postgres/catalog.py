"""What the code in a database does: the effects of its functions and triggers, and the settings that it names."""

from __future__ import annotations

import json
import math
import re
import time
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice

from .._branch.effects import HIDDEN_LOCKS, Effect, Effects
from .._errors import sqlstate
from . import branch_sql as sql
from .driver import PostgresDriver, Row
from .quoting import fill

_SETTING_NAME = re.compile(sql.SETTING_NAME_PATTERN, re.I | re.A)
_QUOTED_NAME = re.compile(sql.QUOTED_NAME_PATTERN, re.I | re.A)
_IGNORED = re.compile(f"{sql.IGNORED_SETTING_PATTERN}|(?:all|is_superuser)$")
_FORBIDDEN = "42501"

#: How long a result of the catalog stays in use, in seconds.
MAX_AGE = 1.0
# The limit for the names that statements have read, and for the names that one text quotes.
_MAX_NAMES = 1000


async def fetch_rows(driver: PostgresDriver, first: Sequence[str], query: str, width: int) -> list[Row]:
    """Runs statements, and returns all rows of a query after them. `width` is the number of its columns."""
    columns = ", ".join(f"c{number}" for number in range(width))
    rows = f"SELECT pg_catalog.json_agg(ARRAY[{columns}]::text[])::text FROM ({query}) AS found ({columns})"
    (result,) = await driver.fetch([*first, rows])
    return list(json.loads(result or "[]"))


class Catalog:
    """All branches of one resource share it, so each change replaces a whole attribute."""

    def __init__(self) -> None:
        self._read_at = -math.inf
        self._version = ""
        self._effects: Mapping[str, set[Effect]] = {}
        # A name with a final dot is a prefix.
        self._names: frozenset[str] = frozenset()
        self._names_of_program: frozenset[str] = frozenset()

    def is_due(self) -> bool:
        return time.monotonic() - self._read_at >= MAX_AGE

    async def refresh(self, driver: PostgresDriver) -> None:
        """It takes the snapshot. No other statement may run on the connection meanwhile."""
        first, known = [sql.BEGIN_READ, sql.PREPARE_CATALOG_READ, sql.LIFT_TIMEOUT], self._version
        try:
            self._store(await fetch_rows(driver, first, fill(sql.READ_CATALOG, known), 3), known)
        except Exception as error:
            if sqlstate(error) != _FORBIDDEN:
                raise
            # Only the current role may lack the permission, so the earlier result stays.
            self._effects, self._version = {**self._effects, "*": {Effect("sets")}}, ""
        await driver.execute([sql.UNDO_READ, sql.END_READ])
        self._read_at = time.monotonic()

    def _store(self, rows: list[Row], known_version: str) -> None:
        version = next(argument for _, kind, argument in rows if kind == "version")
        if version != known_version:
            effects: dict[str, set[Effect]] = {}
            for key, kind, argument in rows:
                if key:
                    effects.setdefault(key, set()).add(HIDDEN_LOCKS if kind == "locks" else Effect(kind, argument))
            self._names = frozenset(argument for _, kind, argument in rows if kind == "name")
            self._effects, self._version = effects, version

    def add_effects(self, shown: Effects) -> Effects:
        """Returns the effects of a text together with those of the code that it runs."""
        effects = self._effects
        keys = effects.keys() & {*shown.calls, *shown.written, "*"}
        return shown._replace(found=shown.found.union(*(effects[key] for key in keys))) if keys else shown

    def record_names(self, text: str, effects: Effects) -> None:
        """Watches the settings that a statement of the program names."""
        known = self._names_of_program
        if len(known) < _MAX_NAMES and not effects.words.isdisjoint(("current_setting", "show", "do")):
            self._names_of_program = known | {(found[1] or found[2]).lower() for found in _SETTING_NAME.finditer(text)}

    def list_watched(self, text: str, executions: Sequence[object]) -> list[str]:
        """Returns the settings that a text with the effect `sets` may change."""
        known = self._names | self._names_of_program
        prefixes = [name for name in known if name.endswith(".")]
        words = (found[1].lower() for part in _list_texts([text, executions]) for found in _QUOTED_NAME.finditer(part))
        names = {"role", "search_path", *known}
        for word in islice(dict.fromkeys(words), _MAX_NAMES):
            names.update([word] if "." in word else (), (prefix + word for prefix in prefixes))
        return sorted(name for name in names if all(name.split(".")) and not _IGNORED.match(name))


def _list_texts(value: object) -> Iterator[str]:
    """Yields the texts in parameters, and the keys of JSON objects. psycopg's Json and psycopg2's wrap their value."""
    value = getattr(value, "obj", None) or getattr(value, "adapted", value)
    if isinstance(value, str):
        yield value
    elif isinstance(value, (Mapping, list, tuple)):
        for item in value.items() if isinstance(value, Mapping) else value:
            yield from _list_texts(item)
