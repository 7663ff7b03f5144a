"""Three classes for two workers: coordinators share a server, and follow each other at a database."""

import coordinated
import gavel.django
from bank import client
from django.apps import AppConfig
from django.db import connections


class Config(AppConfig):
    name = "bank"

    def ready(self) -> None:
        gavel.django.register(client, "default", "billing")


def execute_everywhere(sql: str) -> None:
    with gavel.django.atomic("default", "billing"):
        for alias in connections:
            connections[alias].cursor().execute(sql)


# PostgreSQL cannot prepare this work, so it commits only in test mode.
UNPREPARABLE = "CREATE TEMPORARY TABLE scratch () ON COMMIT DROP"


class First(coordinated.CoordinatedTestCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.addClassCleanup(execute_everywhere, UNPREPARABLE)  # It runs after the coordinator has stopped.
        super().setUpClass()

    def test_commit(self) -> None:
        table = type(self).__name__.lower()
        execute_everywhere(f'CREATE TABLE "{table}" ()')
        for alias in connections:
            self.assertIn(table, connections[alias].introspection.table_names())

    def test_branches_are_prepared(self) -> None:
        with self.assertRaises(gavel.Aborted):
            execute_everywhere(UNPREPARABLE)


class Second(First):
    pass


class Third(First):
    pass
