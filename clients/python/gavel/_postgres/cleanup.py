"""Ends with an inner transaction what its COMMIT would end: temporary tables, cursors and the modes of constraints."""

from __future__ import annotations

import json
import re

from .._branch.effects import TEMPORARY, Effect, Effects
from .._scope import Scope
from . import branch_sql as sql
from .catalog import fetch_rows
from .driver import PostgresDriver
from .quoting import fill

_CLEAR = re.compile(sql.CLEAR_PATTERN, re.I | re.A)
_CLAUSES = ("drops", "empties", "keeps")
_CONSTRAINTS = Effect("constraints")


class Cleanup:
    """The state of one branch. A *user* stands for an inner transaction, and is None for the outer block."""

    def __init__(self, scope: Scope, resource: str, driver: PostgresDriver) -> None:
        self._scope, self._resource, self._driver = scope, resource, driver
        #: The effect that has created each temporary table.
        self.clauses: dict[str, str] = {}
        # What the commit of each open user must end.
        self._pending: dict[object, set[Effect]] = {}
        # The last SET CONSTRAINTS.
        self._modes = ""
        # The tables with an unknown clause in which an ended user has left rows.
        self._leftovers: set[str] = set()

    def add_effects(self, effects: Effects) -> Effects:
        """Gives a write to a temporary table the effect that follows from the table's clause."""
        if not self.clauses:
            return effects
        known = self.clauses.keys() & {*effects.written, *effects.list_names("fills")}
        found = effects.found - {Effect("fills", table) for table in known}
        emptied = {Effect("empties", table) for table in known if self.clauses[table] == "empties"}
        return effects._replace(found=found | emptied)

    def admit(self, user: object, text: str, effects: Effects) -> list[Effect]:
        """Records a text before it is sent, or refuses it. Returns the effects that `run` must end before the text."""
        created = {effect.name: effect.kind for effect in sorted(effects.found) if effect.kind in _CLAUSES}
        tables = effects.words | effects.list_names(*TEMPORARY)
        self._check_owners(user, text, effects, tables)
        leftovers = self._leftovers & tables
        if (unknown := leftovers - created.keys()) and not _CLEAR.match(text):
            raise self._fail(
                f"an earlier session has left rows in the temporary table {min(unknown)}, and its ON COMMIT clause is "
                "unknown: create the table in each session, with IF NOT EXISTS, or delete its rows"
            )
        self._leftovers -= leftovers
        self.clauses.update(created)
        own = self._pending.setdefault(user, set())
        own -= {Effect(kind, table) for table in created for kind in TEMPORARY}
        for effect in effects.found:
            if effect.kind in ("cursor", "constraints") or created.get(effect.name, "fills") == effect.kind != "keeps":
                own.add(effect)
        if user is None:  # An empty table can serve the sessions.
            own -= {Effect("empties", table) for table in created if table not in effects.written}
        if _CONSTRAINTS in effects.found:
            self._modes = text
        return [Effect("empties", table) for table in leftovers if created.get(table) == "empties"]

    def _check_owners(self, user: object, text: str, effects: Effects, tables: frozenset[str]) -> None:
        for owner, pending in self._pending.items():
            if owner is user:
                continue
            if _CONSTRAINTS in pending and _CONSTRAINTS in effects.found and text != self._modes:
                raise self._fail(
                    "SET CONSTRAINTS would change the modes of another open session, or of the block: set them in one"
                )
            # A session may use the block's table, as long as the session's commit would not change that table.
            used = effects.list_names("drops", "empties") if owner is None else tables
            for kind, table in pending:
                if kind in ("drops", "empties") and table in used:
                    raise self._fail(
                        f"the temporary table {table} belongs to another open session, or to the block: commit that "
                        "session first, or use another name"
                    )

    def remove_user(self, user: object) -> list[Effect]:
        """Returns the effects that `run` must end with a user."""
        pending = self._pending.pop(user, set())
        if any(_CONSTRAINTS in other for other in self._pending.values()):
            pending.discard(_CONSTRAINTS)
        for kind, table in pending:
            if kind == "drops":
                self.clauses.pop(table, None)
        return sorted(pending)

    async def run(self, effects: list[Effect]) -> None:
        for (statement,) in await fetch_rows(self._driver, [], fill(sql.LIST_CLEANUP, json.dumps(effects)), 1):
            if statement.startswith("SELECT"):
                self._leftovers.update(table for (table,) in await fetch_rows(self._driver, [], statement, 1))
            else:
                await self._driver.execute([statement])

    def _fail(self, why: str) -> Exception:
        return self._scope.fail(why, resource=self._resource)
