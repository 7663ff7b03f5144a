"""Runs seeded programs on one database with Django's backend, and on two databases with gavel's ENGINE.

Rows with an even id belong to the first database, and rows with an odd id to the second. PROGRAMS is their number.
"""

from __future__ import annotations

import os
import random
from collections.abc import Sequence
from pprint import pformat
from typing import Any, NamedTuple

from cachalot.api import cachalot_disabled
from django import db
from django.db import connections, transaction
from django.test import TransactionTestCase

from ..models import Invoice

# The weights of the steps.
LEAVES = {
    "create": 16, "get_or_create": 4, "delete": 2, "bulk": 2, "read": 4, "lock": 1, "dangle": 1, "bad_sql": 1,
    "raise": 2, "hook": 8, "bad_hook": 1, "robust_hook": 1, "mark": 1, "state": 2, "commit": 1, "expose": 1,
}  # fmt: skip
BLOCKS = {"atomic": 16, "merged": 4, "durable": 1, "release": 2, "undo": 3, "recover": 2, "busy_hook": 1}
BAD_SQL = {"postgresql": "SELECT 1 / 0", "mysql": "SIGNAL SQLSTATE '22003' SET MYSQL_ERRNO = 1264"}


class Step(NamedTuple):
    kind: str
    row: int
    is_caught: bool
    body: Sequence[Step]


def generate_steps(rng: random.Random, depth: int) -> list[Step]:
    weights = BLOCKS if depth == 0 else {**LEAVES, **BLOCKS} if depth < 4 else LEAVES
    return [
        Step(kind, rng.randrange(40), rng.random() < 0.6, generate_steps(rng, depth + 1) if kind in BLOCKS else ())
        for kind in rng.choices(list(weights), list(weights.values()), k=rng.randint(2, 4))
    ]


class Run:
    def __init__(self, *aliases: str) -> None:
        self._aliases = aliases
        self._events: list[object] = []

    def observe(self, program: Sequence[Step]) -> list[object]:
        for alias in self._aliases:
            connections[alias].cursor().execute("DELETE FROM project_invoice")
        self._run_steps([step._replace(is_caught=True) for step in program])
        return [*self._events, self._list_rows()]

    def _list_rows(self) -> list[int]:
        return sorted({row.id for alias in self._aliases for row in Invoice.objects.using(alias)})

    def _run_steps(self, steps: Sequence[Step]) -> None:
        for step in steps:
            try:
                (self._run_block if step.body else self._run_leaf)(step, self._aliases[step.row % 2])
                self._events.append((step.kind, step.row))
            except (db.Error, KeyError, RuntimeError) as error:
                name = next(c.__name__ for c in type(error).__mro__ if not c.__module__.startswith("gavel"))
                self._events.append((step.kind, step.row, name))
                if not step.is_caught:
                    raise

    def _run_block(self, step: Step, alias: str) -> None:
        if step.kind in ("atomic", "merged", "durable"):
            with transaction.atomic(alias, step.kind != "merged", step.kind == "durable"):
                self._run_steps(step.body)
        elif step.kind == "busy_hook":  # The guide lists the difference for a database error that leaves a callback.
            transaction.on_commit(lambda: self._run_steps([step._replace(kind="atomic", is_caught=True)]), alias)
        else:
            savepoint = connections[alias].savepoint()
            self._run_steps(step.body)
            if step.kind == "recover":
                transaction.set_rollback(False, alias)
            (transaction.savepoint_commit if step.kind == "release" else transaction.savepoint_rollback)(
                savepoint, alias
            )

    def _run_leaf(self, step: Step, alias: str) -> None:
        rows, row = Invoice.objects.using(alias), step.row

        def fail() -> None:
            self._events.append(("fails", row))
            raise KeyError(row)

        def swallow_bad_sql() -> None:
            # The guide lists the difference for statements after such an error, so the block ends here.
            with transaction.atomic(self._aliases[0]):
                Invoice.objects.using(self._aliases[1 - row % 2]).get_or_create(id=row + 1)
                try:
                    connections[alias].cursor().execute(BAD_SQL[connections[alias].vendor])
                except db.DataError:
                    if not connections[alias].savepoint_ids:
                        raise

        actions: dict[str, Any] = {
            "create": lambda: rows.create(id=row).id,
            "get_or_create": lambda: rows.get_or_create(id=row)[1],
            "delete": lambda: rows.filter(id__in=range(row, 40, 2)).delete()[0],
            "bulk": lambda: len(rows.bulk_create([Invoice(id=row), Invoice(id=row + 2)], batch_size=1)),
            "read": self._list_rows,
            "lock": lambda: len(rows.select_for_update().filter(id=row)),
            "dangle": lambda: rows.create(id=row, replaces_id=-1).id,
            "bad_sql": swallow_bad_sql,
            "raise": fail,
            "hook": lambda: transaction.on_commit(lambda: self._events.append((row, self._list_rows())), alias),
            "bad_hook": lambda: transaction.on_commit(fail, alias),
            "robust_hook": lambda: transaction.on_commit(fail, alias, robust=True),
            "mark": lambda: transaction.set_rollback(True, alias),
            "state": lambda: (transaction.get_autocommit(alias), transaction.get_rollback(alias)),
            "expose": lambda: (rows.filter(id=row).exists(), hasattr(connections[alias].connection, "pgconn")),
            "commit": lambda: transaction.commit(alias),
        }
        self._events.append(actions[step.kind]())


class TestDifferential(TransactionTestCase):
    databases = "__all__"

    def test_two_databases_act_as_one(self) -> None:
        with self.assertLogs("django.db.backends.base"), cachalot_disabled():  # Robust callbacks log their errors.
            for seed in range(int(os.environ.get("PROGRAMS", "60"))):
                program = generate_steps(random.Random(seed), 0)
                expected, found = Run("plain", "plain").observe(program), Run("default", "billing").observe(program)
                if found != expected:
                    self.assertEqual(found, expected, f"seed {seed}:\n{pformat(program)}")
                if "expose" in repr(program):  # Later transactions on these connections would not be ordinary.
                    connections["default"].close()
                    connections["billing"].close()
